/**
 * Checks reported problems against their causes. A server reports a problem only if the script contains a cause for it,
 * must report it once the cause has persisted, and must clear it after the cause is gone.
 */
import type { NodeState } from "../../kernel/node.ts";
import { NOT_TEXT } from "../disk/content.ts";
import { Violation } from "../oracle/oracle.ts";
import { imageAt } from "../run/histories.ts";
import type { NodeSpec } from "../run/participants.ts";
import { deedOf } from "../script/script.ts";
import type { Host } from "../world/host-types.ts";
import { SECOND } from "../world/timeline.ts";
import {
  type Cause,
  failsAfter,
  type Has,
  hasOnly,
  OF_DAMAGE,
  OF_DISK,
  OF_LIES,
  signersOf,
  type Watched,
  type Watcher,
} from "./watcher.ts";

/** State tracked for one server process. */
type Life = {
  /** The server's clock error at the first poll, in milliseconds. */
  errorMs: number | null;
  /** Images detected as damaged or missing and not yet downloaded again, keyed by trace event and path. */
  readonly detected: Set<string>;
  /** Paths whose current download has hit a disk error. */
  readonly failing: Set<string>;
  /** True once recovery has finished. Before that, the server may resume a repair without logging a reason. */
  isUp: boolean;
  /** By problem kind: the time since which its cause has certainly been present. */
  readonly since: Map<string, number>;
};
type Server = { readonly host: Host; readonly spec: NodeSpec; readonly life: Life };

type Row = {
  /** Returns true if the script gives this host a cause for the problem. If absent, the problem is always allowed. */
  readonly isAllowed?: (host: string) => boolean;
  /** A deadline and a condition: once the condition has held for that long, the problem must be reported. */
  readonly required?: readonly [micros: number, holds: (server: Server) => boolean];
  /** Returns true if the cause may persist after the faults have ended. If absent, the problem must clear. */
  readonly mayPersist?: (server: Server, about: string) => boolean;
};

/** Clock errors safely above and safely below one minute, which is the threshold for reporting a problem. */
const [FAR_MS, NEAR_MS] = [70_000, 50_000];
const RESERVE_BYTES = 256 * 2 ** 20;
/** Verbs that leave all servers reachable and their disks responsive. */
const GENTLE = [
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
const APART: readonly Cause[] = ["config", "reload", "keys", "put"];
/** Verbs after which a listed peer may stay silent for ever. */
const UNLISTED: readonly Cause[] = ["peers", "names", "speak", "leave", "join", "secure", "clone"];

/** Returns the rules for each kind of problem, keyed by the prefix of the problem's subject. */
function rowsOf(cluster: Watched, has: Has): Readonly<Record<string, Row>> {
  const { script, nodes, clients, signedBy } = cluster;
  const isGentle = hasOnly(script, [...GENTLE, "join", "secure"]);
  const isRough = (): boolean => !hasOnly(script, GENTLE);
  const hasBytes = script.lines.some(({ verb }) => {
    const deed = deedOf(verb);
    return deed.kind === "upload" && deed.content >= NOT_TEXT;
  });
  const of =
    (...causes: readonly Cause[]) =>
    (host: string): boolean =>
      has(host, ...causes);
  const always = (): boolean => true;
  /** Returns the peers that this server lists and that also list it. */
  const beside = ({ spec }: Server): readonly NodeSpec[] =>
    spec.peers
      .flatMap(({ name }) => nodes.get(name) ?? [])
      .filter(({ peers }) => peers.some(({ name }) => name === spec.name));
  const isOnlyClock = ({ name }: Host): boolean =>
    [...nodes.keys()].every((each) => each === name || !has(each, "clock"));
  const hasFound = ({ detected: found }: Life, mark: string): boolean =>
    [...found].some((each) => each.startsWith(mark));
  const hasFailed = ({ name }: Host, path: string): boolean =>
    failsAfter(cluster, path, imageAt(cluster, name, path));
  /** Returns true if the server's image was signed later than every other image for the path. */
  const hasNewest = ({ name }: Host, path: string): boolean => {
    const own = signersOf(cluster, path, imageAt(cluster, name, path) ?? "");
    const first = Math.min(...own.map((each) => signedBy(each.name)?.timestamp ?? 0));
    const others = [...clients.values()].filter((each) => each.upload.path === path && !own.includes(each));
    return own.length > 0 && others.every((each) => (signedBy(each.name)?.timestamp ?? 0) < first);
  };
  const ofNetwork: Row = { isAllowed: isRough, mayPersist: () => has("*", ...UNLISTED) };
  return {
    "clocks of peers": {
      isAllowed: () => has("*", "clock"),
      required: [
        15 * SECOND,
        (server) =>
          isGentle &&
          !has("*", "secure", "join") &&
          isOnlyClock(server.host) &&
          beside(server).length >= 2 &&
          Math.abs(server.host.clock.errorMs()) > FAR_MS,
      ],
      mayPersist: ({ host }) => !isOnlyClock(host) || Math.abs(host.clock.errorMs()) > NEAR_MS,
    },
    clock: {
      isAllowed: of("clock", ...OF_DISK),
      required: [
        15 * SECOND,
        ({ host, spec, life }) =>
          spec.clean !== null &&
          !has(host.name, "reload") &&
          Math.abs(host.clock.errorMs() - (life.errorMs ?? 0)) > FAR_MS,
      ],
      mayPersist: always,
    },
    "machine id": {
      isAllowed: () => has("*", "clone"),
      required: [
        30 * SECOND,
        (server) =>
          isGentle &&
          !has("*", "secure") &&
          beside(server).some(({ machine }) => machine === server.spec.machine),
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
          return isGentle && mode === "closed" && beside(server).some(isForeign);
        },
      ],
      mayPersist: () => new Set(Array.from(nodes.values(), ({ security }) => JSON.stringify(security))).size > 1,
    },
    network: ofNetwork,
    "peer ": ofNetwork,
    "connections of ": ofNetwork,
    "frozen disk ": { isAllowed: of("freeze", "hang", "slow", "pause") },
    "space in ": {
      isAllowed: of("space"),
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
      isAllowed: of(...OF_DAMAGE),
      required: [2 * SECOND, ({ life }) => hasFound(life, "image_damaged")],
      // The problem may persist after a read error, because the server retries the read only after an hour.
      mayPersist: ({ host, life }) => has(host.name, "fail") || hasFound(life, "image_damaged"),
    },
    "images of ": {
      isAllowed: of(...OF_DAMAGE),
      required: [2 * SECOND, ({ life }) => hasFound(life, "image_missing")],
    },
    "hooks of ": {
      isAllowed: () => script.cluster.hooks !== undefined,
      required: [
        5 * SECOND,
        ({ host, spec }) =>
          spec.hooks != null &&
          !has(host.name, ...OF_DISK, "reload", "slow", "hang", "freeze") &&
          !host.isHooking() &&
          [...clients.values()].some(({ upload }) => hasFailed(host, upload.path)),
      ],
      mayPersist({ host }, about) {
        const path = about.slice("hooks of ".length);
        return script.cluster.hooks?.timeout != null || hasFailed(host, path) || !hasNewest(host, path);
      },
    },
    "download ": { mayPersist: () => hasBytes || has("*", ...APART) },
    "mount in ": { isAllowed: of("mount") },
    "cleanup of ": { isAllowed: of(...OF_DISK, "reload") },
    "removal of ": { isAllowed: of(...OF_DISK, "reload") },
    "start: ": {
      isAllowed: of(...OF_DISK, "reload", "keep"),
      mayPersist: ({ host }) => has(host.name, ...OF_DAMAGE, "reload", "keep"),
    },
    "upload-keys of ": { isAllowed: () => has("*", "keys", "config"), mayPersist: always },
    "num-levels of ": { isAllowed: () => has("*", "reload", "config"), mayPersist: always },
    "listing of ": { isAllowed: () => false },
    "": { mayPersist: always },
  };
}

/** Trace events after which a path no longer has a damaged or missing image. */
const MENDED = ["download_done", "image_removed"];

export function watchCauses(cluster: Watched, has: Has): Watcher {
  if (has("*", ...OF_LIES)) return {};
  const { nodes, world } = cluster;
  const rows = Object.entries(rowsOf(cluster, has));
  const lives = new Map<string, Life>();
  const rowOf = (about: string): Row => rows.find(([kind]) => about.startsWith(kind))?.[1] ?? {};
  const problemsOf = ({ problems }: NodeState): readonly string[] => [...problems.list.keys()];

  function serverOf(host: Host): Server | null {
    const [spec, life] = [nodes.get(host.name), lives.get(host.name)];
    return spec === undefined || life === undefined ? null : { host, spec, life };
  }

  return {
    started: ({ name }) =>
      void lives.set(name, {
        errorMs: null,
        isUp: false,
        detected: new Set(),
        failing: new Set(),
        since: new Map(),
      }),
    said({ name }, { mark, fields, path, image }) {
      const life = lives.get(name);
      const found = life?.detected;
      if (mark === "recovered" && life !== undefined) life.isUp = true;
      const isRepair = mark === "download_started" && imageAt(cluster, name, path) === image;
      const isTold = ["image_damaged", "image_missing"].some((each) => found?.has(`${each} ${path}`));
      // A commit that fails because of lost writes may have displaced the current image, so a rollback downloads that
      // image again.
      const mayBeDisplaced = has(name, "lose") && life?.failing.has(path) === true;
      if (
        isRepair &&
        life?.isUp === true &&
        !isTold &&
        !mayBeDisplaced &&
        !has(name, "reload", "fail", "mount")
      )
        throw new Violation("problem_untold", `${name} downloads ${path} again without logging a reason`);
      if (mark === "image_damaged" || mark === "image_missing") found?.add(`${mark} ${path}`);
      if (mark === "download_resting" && fields["code"] === "io") life?.failing.add(path);
      if (["download_started", "download_done", "download_aborted"].includes(mark))
        life?.failing.delete(path);
      if (MENDED.includes(mark)) found?.delete(`image_damaged ${path}`);
      if ([...MENDED, "download_aborted", "disk_failed"].includes(mark))
        found?.delete(`image_missing ${path}`);
      if (mark === "config_changed" && fields["removed"] !== 0) found?.clear();
      const about = String(fields["about"]);
      if (mark === "problem" && rowOf(about).isAllowed?.(name) === false)
        throw new Violation(
          "problem_unfounded",
          `${name} reports a problem that has no cause, ${about}: ${fields["what"]}`,
        );
    },
    polled(host, state) {
      const server = serverOf(host);
      if (server === null) return;
      const { life } = server;
      const now = world.timeline.now();
      life.errorMs ??= host.clock.errorMs();
      for (const [kind, { required: sure }] of rows) {
        if (sure === undefined) continue;
        if (!sure[1](server) || has(host.name, "pause")) life.since.delete(kind);
        else if (!life.since.has(kind)) life.since.set(kind, now);
        const isDue = now - (life.since.get(kind) ?? now) > sure[0];
        if (isDue && !problemsOf(state).some((about) => about.startsWith(kind)))
          throw new Violation(
            "problem_untold",
            `${host.name} does not report the problem "${kind.trim()}", although its cause persists`,
          );
      }
    },
    healed(host, state) {
      const server = serverOf(host);
      const over = problemsOf(state).find(
        (about) => server !== null && rowOf(about).mayPersist?.(server, about) !== true,
      );
      return over === undefined
        ? null
        : new Violation(
            "problem_unfounded",
            `${host.name} still reports the problem ${over}, although its cause is gone`,
          );
    },
  };
}
