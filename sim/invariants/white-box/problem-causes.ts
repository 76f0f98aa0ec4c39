/**
 * Checks reported problems against their causes. A server reports a problem only if the script contains a cause for it,
 * must report it once the cause has persisted, and must clear it after the cause is gone.
 */
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { hasNonUtf8Name } from "../../world/disk/content/generated-trees.ts";
import type { NodeSpec } from "../../runner/protocols/protocol-interface.ts";
import { actionOfVerb, actionsOf } from "../../scenarios/script/script.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import {
  type FaultCause,
  afterHookFails,
  type HasFault,
  usesOnlyVerbs,
  DISK_DAMAGE_CAUSES,
  DISK_FAULT_CAUSES,
  FALSE_MESSAGE_CAUSES,
  signersOf,
  type InspectedCluster,
  type WhiteBoxChecker,
  committedImageAt,
} from "./checker.ts";
import { Violation } from "../violation.ts";
import { RESERVE_BYTES } from "./disk-reserve.ts";

/** State tracked for one server process. */
type ProcessState = {
  /** The error of the server's wall clock in milliseconds when the checker first polled it, or null before then. */
  errorMs: number | null;
  /** Images detected as damaged or missing and not yet downloaded again, keyed by trace event and path. */
  readonly detected: Set<string>;
  /** Paths whose current download has hit a disk error. */
  readonly failing: Set<string>;
  /** True once recovery has finished. Before that, the server may resume a repair without logging a reason. */
  isUp: boolean;
  /** For each kind of problem, the time since which a fault that causes it has certainly been present. */
  readonly since: Map<string, number>;
};
type Server = { readonly host: Host; readonly spec: NodeSpec; readonly life: ProcessState };

type ProblemRule = {
  /**
   * Returns true if the script contains a fault that justifies this problem on this host. If omitted, the server may
   * always report the problem.
   */
  readonly isAllowed?: (host: string) => boolean;
  /** A deadline and a condition: once the condition has held for that long, the problem must be reported. */
  readonly required?: readonly [micros: number, holds: (server: Server) => boolean];
  /**
   * Returns true if the problem may remain after the faults have ended. If omitted, the server must clear the problem.
   */
  readonly mayPersist?: (server: Server, about: string) => boolean;
};

/** Two clock errors, one well above and one well below the one-minute threshold at which a server reports a problem. */
const [LARGE_SKEW_MS, SMALL_SKEW_MS] = [70_000, 50_000];
/** Verbs that leave all servers reachable and their disks responsive. */
const BENIGN_VERBS = [
  "upload",
  "read",
  "look",
  "record",
  "run",
  "disable",
  "keep",
  "keys",
  "reload",
  "space",
  "clock",
] as const;
/** Verbs after which a server may never obtain the same images as its peers. */
const DIVERGENCE_CAUSES: readonly FaultCause[] = ["config", "reload", "keys", "put"];
/** Verbs after which a listed peer may stay silent for ever. */
const SILENT_PEER_CAUSES: readonly FaultCause[] = [
  "peers",
  "names",
  "speak",
  "leave",
  "join",
  "secure",
  "clone",
];

/**
 * Returns true if an append-only server loses only its database. Its images then look like foreign directories, which it
 * reports but never replaces.
 */
export function hasForgottenTrees({ cluster, lines }: InspectedCluster["script"]): boolean {
  const actions = lines.map(({ verb }) => actionOfVerb(verb));
  return cluster.append && actions.some((verb) => verb.kind === "crash" && verb.only === "indexes");
}

/** Returns the rules for each kind of problem, keyed by the prefix of the problem's subject. */
function problemRulesOf(cluster: InspectedCluster, has: HasFault): Readonly<Record<string, ProblemRule>> {
  const { script, nodes, clients, signedBy } = cluster;
  const isBenign = usesOnlyVerbs(script, [...BENIGN_VERBS, "join", "secure"]);
  const hasDisruptiveFaults = (): boolean => !usesOnlyVerbs(script, BENIGN_VERBS);
  const hasNonUtf8Names = actionsOf(script).some(
    (verb) => verb.kind === "upload" && hasNonUtf8Name(verb.content),
  );
  const causedBy =
    (...causes: readonly FaultCause[]) =>
    (host: string): boolean =>
      has(host, ...causes);
  const always = (): boolean => true;
  /** Returns the peers that this server lists and that also list it. */
  const mutualPeers = ({ spec }: Server): readonly NodeSpec[] =>
    spec.peers
      .flatMap(({ name }) => nodes.get(name) ?? [])
      .filter(({ peers }) => peers.some(({ name }) => name === spec.name));
  const isOnlyClock = ({ name }: Host): boolean =>
    [...nodes.keys()].every((each) => each === name || !has(each, "clock"));
  const hasFound = ({ detected }: ProcessState, mark: string): boolean =>
    [...detected].some((each) => each.startsWith(mark));
  const hasFailed = ({ name }: Host, path: string): boolean =>
    afterHookFails(cluster, path, committedImageAt(cluster, name, path));
  /** Returns true if the server's image was signed later than every other image for the path. */
  const hasNewest = ({ name }: Host, path: string): boolean => {
    const own = signersOf(cluster, path, committedImageAt(cluster, name, path) ?? "");
    const first = Math.min(...own.map((each) => signedBy(each.name)?.timestamp ?? 0));
    const others = [...clients.values()].filter((each) => each.upload.path === path && !own.includes(each));
    return own.length > 0 && others.every((each) => (signedBy(each.name)?.timestamp ?? 0) < first);
  };
  const networkRule: ProblemRule = {
    isAllowed: hasDisruptiveFaults,
    mayPersist: () => has("*", ...SILENT_PEER_CAUSES),
  };
  return {
    "clocks of peers": {
      isAllowed: () => has("*", "clock"),
      required: [
        15 * SECOND,
        (server) =>
          isBenign &&
          !has("*", "secure", "join") &&
          isOnlyClock(server.host) &&
          mutualPeers(server).length >= 2 &&
          Math.abs(server.host.clock.errorMs()) > LARGE_SKEW_MS,
      ],
      mayPersist: ({ host }) => !isOnlyClock(host) || Math.abs(host.clock.errorMs()) > SMALL_SKEW_MS,
    },
    clock: {
      isAllowed: causedBy("clock", ...DISK_FAULT_CAUSES),
      required: [
        15 * SECOND,
        ({ host, spec, life: process }) =>
          spec.clean !== null &&
          !has(host.name, "reload") &&
          Math.abs(host.clock.errorMs() - (process.errorMs ?? 0)) > LARGE_SKEW_MS,
      ],
      mayPersist: always,
    },
    "machine id": {
      isAllowed: () => has("*", "clone"),
      required: [
        30 * SECOND,
        (server) =>
          isBenign &&
          !has("*", "secure") &&
          mutualPeers(server).some(({ machine }) => machine === server.spec.machine),
      ],
    },
    "key of ": {
      isAllowed: () => has("*", "secure"),
      required: [
        75 * SECOND,
        (server) => {
          const { mode, keys = [] } = server.spec.security ?? {};
          const isForeign = ({ security }: NodeSpec): boolean =>
            security?.mode === "closed" && !security.keys.some((key) => keys.includes(key));
          return isBenign && mode === "closed" && mutualPeers(server).some(isForeign);
        },
      ],
      mayPersist: () =>
        new Set(Array.from(nodes.values(), ({ security }) => JSON.stringify(security))).size > 1,
    },
    network: networkRule,
    "peer ": networkRule,
    "connections of ": networkRule,
    "frozen disk ": { isAllowed: causedBy("freeze", "hang", "slow", "pause") },
    "space in ": {
      isAllowed: causedBy("space"),
      required: [30 * SECOND, ({ spec }) => spec.space.some(({ freeBytes }) => freeBytes < RESERVE_BYTES)],
    },
    "keep list of ": {
      required: [
        12 * SECOND,
        ({ spec }) => spec.clean?.list === true && spec.keepList === null && !has(spec.name, "reload"),
      ],
      mayPersist: always,
    },
    "damage of ": {
      isAllowed: causedBy(...DISK_DAMAGE_CAUSES),
      required: [2 * SECOND, ({ life: process }) => hasFound(process, "image_damaged")],
      // The problem may persist after a read error, because the server retries the read only after an hour.
      mayPersist: ({ host, life: process }, about) =>
        has(host.name, "fail") ||
        hasFound(process, "image_damaged") ||
        process.detected.has(about.replace("damage of", "lost")),
    },
    "images of ": {
      isAllowed: causedBy(...DISK_DAMAGE_CAUSES),
      required: [2 * SECOND, ({ life: process }) => hasFound(process, "image_missing")],
    },
    "hooks of ": {
      isAllowed: () => script.cluster.hooks !== undefined,
      required: [
        5 * SECOND,
        ({ host, spec }) =>
          spec.hooks != null &&
          !has(host.name, ...DISK_FAULT_CAUSES, "reload", "slow", "hang", "freeze") &&
          !host.isHooking() &&
          [...clients.values()].some(({ upload }) => hasFailed(host, upload.path)),
      ],
      mayPersist({ host }, about) {
        const path = about.slice("hooks of ".length);
        return script.cluster.hooks?.timeout != null || hasFailed(host, path) || !hasNewest(host, path);
      },
    },
    "download ": {
      mayPersist: () => hasNonUtf8Names || hasForgottenTrees(script) || has("*", ...DIVERGENCE_CAUSES),
    },
    "mount in ": { isAllowed: causedBy("mount") },
    "cleanup of ": {
      isAllowed: causedBy(...DISK_FAULT_CAUSES, "reload"),
      // Only an operator deletes a foreign tree. The quiescence checker decides whether it may exist.
      mayPersist: (_, about) => about.includes("/.tmp.foreign."),
    },
    "removal of ": { isAllowed: causedBy(...DISK_FAULT_CAUSES, "reload") },
    "start: ": {
      isAllowed: causedBy(...DISK_FAULT_CAUSES, "reload", "keep"),
      mayPersist: ({ host }) => has(host.name, ...DISK_DAMAGE_CAUSES, "reload", "keep"),
    },
    "upload-keys of ": { isAllowed: () => has("*", "keys", "config"), mayPersist: always },
    "num-levels of ": { isAllowed: () => has("*", "reload", "config"), mayPersist: always },
    "listing of ": { isAllowed: () => false },
    "": { mayPersist: always },
  };
}

/** Trace events after which a path no longer has a damaged or missing image. */
const REPAIR_EVENTS = ["download_done", "image_removed"];

export function createProblemCauseChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  if (has("*", ...FALSE_MESSAGE_CAUSES)) return {};
  const { nodes, world } = cluster;
  const rules = Object.entries(problemRulesOf(cluster, has));
  const processes = new Map<string, ProcessState>();
  const ruleFor = (about: string): ProblemRule => rules.find(([kind]) => about.startsWith(kind))?.[1] ?? {};
  const problemsOf = ({ problems }: NodeState): readonly string[] => [...problems.list.keys()];

  function serverOf(host: Host): Server | null {
    const [spec, process] = [nodes.get(host.name), processes.get(host.name)];
    return spec === undefined || process === undefined ? null : { host, spec, life: process };
  }

  return {
    onStart: ({ name }) =>
      void processes.set(name, {
        errorMs: null,
        isUp: false,
        detected: new Set(),
        failing: new Set(),
        since: new Map(),
      }),
    onTraceEvent({ name }, { mark, fields, path, image }) {
      const process = processes.get(name);
      const detected = process?.detected;
      if (mark === "recovered" && process !== undefined) process.isUp = true;
      const isRepair = mark === "download_started" && committedImageAt(cluster, name, path) === image;
      const isLogged = ["image_damaged", "lost"].some((each) => detected?.has(`${each} ${path}`));
      // After lost disk writes, a failed commit may already have moved the current image away, so a rollback has to
      // download it again.
      const mayBeDisplaced = has(name, "lose") && process?.failing.has(path) === true;
      if (
        isRepair &&
        process?.isUp === true &&
        !isLogged &&
        !mayBeDisplaced &&
        !has(name, "reload", "fail", "mount")
      )
        throw new Violation("problem_untold", `${name} downloads ${path} again without logging a reason`);
      if (mark === "image_damaged" || mark === "image_missing") detected?.add(`${mark} ${path}`);
      if (mark === "image_missing") detected?.add(`lost ${path}`);
      if (REPAIR_EVENTS.includes(mark)) detected?.delete(`lost ${path}`);
      if (mark === "download_resting" && fields["code"] === "io") process?.failing.add(path);
      if (["download_started", "download_done", "download_aborted"].includes(mark))
        process?.failing.delete(path);
      if (REPAIR_EVENTS.includes(mark)) detected?.delete(`image_damaged ${path}`);
      if ([...REPAIR_EVENTS, "download_aborted", "disk_failed"].includes(mark))
        detected?.delete(`image_missing ${path}`);
      if (mark === "config_changed" && fields["removed"] !== 0) detected?.clear();
      const about = String(fields["about"]);
      if (mark === "problem" && ruleFor(about).isAllowed?.(name) === false)
        throw new Violation(
          "problem_unfounded",
          `${name} reports a problem that has no cause, ${about}: ${fields["what"]}`,
        );
    },
    onPoll(host, state) {
      const server = serverOf(host);
      if (server === null) return;
      const { life: process } = server;
      const now = world.timeline.now();
      process.errorMs ??= host.clock.errorMs();
      for (const [kind, { required }] of rules) {
        if (required === undefined) continue;
        if (!required[1](server) || has(host.name, "pause")) process.since.delete(kind);
        else if (!process.since.has(kind)) process.since.set(kind, now);
        const isDue = now - (process.since.get(kind) ?? now) > required[0];
        if (isDue && !problemsOf(state).some((about) => about.startsWith(kind)))
          throw new Violation(
            "problem_untold",
            `${host.name} does not report the problem "${kind.trim()}", although its cause persists`,
          );
      }
    },
    checkConverged(host, state) {
      const server = serverOf(host);
      const staleProblem = problemsOf(state).find(
        (about) => server !== null && ruleFor(about).mayPersist?.(server, about) !== true,
      );
      return staleProblem === undefined
        ? null
        : new Violation(
            "problem_unfounded",
            `${host.name} still reports the problem ${staleProblem}, although its cause is gone`,
          );
    },
  };
}
