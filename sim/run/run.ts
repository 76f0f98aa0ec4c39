/**
 * Runs a script against a protocol, and returns the outcome.
 *
 *   build the cluster -> perform each action at its time -> end all faults -> wait for convergence -> final checks
 *
 * The checkers observe every step, and the first violation ends the run.
 */
import { DEFAULT_LIMITS } from "../../kernel/config.ts";
import { keyed, shuffle } from "../../kernel/prng.ts";
import { pageAt } from "../watch/watcher.ts";
import { ABANDON, allowancesOf, HOOKED } from "./allowances.ts";
import { addNode } from "./servers.ts";
import { type Cluster, coreSites, createCluster, isCore } from "./cluster.ts";
import { MachineFailure } from "../world/failure.ts";
import { perform } from "./faults.ts";
import { heal } from "./heal.ts";
import { judgeHistories } from "./histories.ts";
import type { Host } from "../world/host-types.ts";
import { withoutChance } from "../world/jail.ts";
import { judgeLevels, judgeViews } from "../oracle/known-peers.ts";
import {
  type Convergence,
  type Excuse,
  type Site,
  transferMicros,
  Violation,
  type ViolationCode,
} from "../oracle/oracle.ts";
import { Mistake } from "./own-promises.ts";
import { readAll } from "./read-all.ts";
import type { RunOptions } from "./run-options.ts";
import { deedOf, type Line, printLine, printVerb, type Script, type Verb } from "../script/script.ts";
import type { Cast } from "./participants.ts";
import type { Counts } from "./tally.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";
import { type Traffic, trafficOf } from "../measure/traffic.ts";
import type { World } from "../world/world.ts";

export type Outcome = {
  readonly digest: string;
  readonly steps: number;
  /** Simulated time at the end of the run, in microseconds. */
  readonly time: number;
  readonly failure: Failure | null;
  /** Microseconds from the end of the faults until convergence, or null if the servers never converged. */
  readonly convergedAfter: number | null;
  readonly excused: readonly Excuse[];
  /** Number of servers at the end of the run. */
  readonly servers: number;
  /** Number of injected faults by kind, and (in `cells`) by kind and server phase. */
  readonly faults: Counts;
  readonly cells: Counts;
  /** True if there was enough traffic before the first fault. A run without traffic tests nothing. */
  readonly isValid: boolean;
  /** Number of occurrences of each rare event that a search should cover. */
  readonly sights: Counts;
  /** Script lines that had no effect. The list is empty if the run failed. */
  readonly idle: readonly string[];
  readonly traffic: Traffic;
  /** Transfer efficiency of each upload that all servers confirmed over bandwidth-limited links. */
  readonly efficiencies: readonly number[];
  readonly world: World;
};

export type Failure = {
  readonly code: ViolationCode;
  readonly detail: string;
  /** The host that violated the invariant, if it can be identified. */
  readonly host: string | null;
  readonly step: number;
  readonly time: number;
};

const CALM_MIN = 2; // minimum datagrams per server before the first fault
const WHEN_WAIT = 5 * SECOND; // how long pending `when` lines may extend the faults after the last line
const CLEAN_WAIT = 16 * SECOND; // the same with auto-clean: two retention passes, or one index collection
const OLD_WAIT_MAX = 400 * SECOND; // server clocks and signature timestamps may differ by five minutes
const CLEANED = 60 * SECOND; // two retention passes and one retry
const POLL = 50 * MILLISECOND;
const POLLED_MAX = 50; // larger clusters are polled proportionally less often
const AFTERMATH = 3 * SECOND; // convergence must persist for this long
const REPAIRED = 30 * SECOND; // after an unclean start, a server verifies only one or two images per round
const TOLD = 12 * SECOND; // grace period for logging a problem as resolved, because it may recur
const REST = 5 * SECOND; // duration of the quiescence check

export function runScript(script: Script, cast: Cast, options: RunOptions = {}): Outcome {
  return withoutChance(() => runInJail(script, cast, options));
}

function runInJail(script: Script, cast: Cast, options: RunOptions): Outcome {
  const cluster = createCluster(script, cast, options);
  const { world, oracle, coverage: tally, triggers, nodes, clients } = cluster;
  const idle: string[] = [];
  const limits = { ...DEFAULT_LIMITS, ...script.cluster.limits };
  const { gossipIntervalMs, gossipFanout, requestMs } = limits;
  const allowed = allowancesOf(cluster);
  const { isOperated, isMixed, unheard, unchecked } = allowed;
  const round = gossipIntervalMs * MILLISECOND;
  options.built?.(world);

  function judge(abandoned = false): Convergence {
    const clientOf = (id: number) => [...clients.values()].find((each) => each.id === id);
    const hasRefused = (server: string, id: number): boolean =>
      cluster.refused.has(`${clientOf(id)?.name} ${world.host(server)?.station.address}`);
    const gone = (id: number): boolean => {
      const spec = clientOf(id);
      if (spec === undefined || world.host(spec.name)?.state() === "down") return true;
      if (cluster.spuriouslyRejected.has(spec.name)) return true;
      // A rollback's client has no files, and the copies on the servers may be damaged.
      if (spec.known !== null && cluster.hasDataLoss) return true;
      // The client may have missed the end of its upload, because that message was corrupted.
      if (cluster.damaged.has(spec.name) && cluster.abandonedClients.has(spec.name)) return true;
      // A client cannot discover other servers if each of its entry points is Byzantine or has rejected it.
      const isOpen = (name: string): boolean => cluster.hostile.size === 0 || !hasRefused(name, id);
      // A closed server drops the connections of a client whose key has expired, or whose directory was removed.
      const admits = (name: string): boolean => {
        const site = cluster.checkedServers.get(name);
        if (site === undefined || nodes.get(name)?.security?.mode !== "closed") return true;
        return site.levels > 0 && site.lasting.includes(spec.upload.key ?? "known");
      };
      return !spec.upload.to.some(
        (name) => isCore(script, name) && !cluster.hostile.has(name) && isOpen(name) && admits(name),
      );
    };
    return oracle.convergence({
      servers: coreSites(cluster),
      hasClientExited: gone,
      hasRefused,
      abandoned,
      time: world.timeline.now(),
      textOnly: [...nodes.values()].some(({ isOld }) => isOld === true),
      // A version may be unobtainable for the core servers if only other servers have held it.
      hasExcludedServers: cluster.hostile.size > 0 || script.cluster.core !== undefined || isOperated || isMixed,
    });
  }

  function run(): { convergedAfter: number | null; excused: readonly Excuse[] } {
    const names = Array.from({ length: script.cluster.nodes }, (_, at) => `n${at + 1}`);
    const order =
      options.shuffle === undefined ? names : shuffle(keyed("order", String(options.shuffle)), names);
    for (const name of order) addNode(cluster, cast, name, order);
    // Restore the name order, so that later actions on all servers are independent of the shuffle.
    sortByName(nodes, names);
    sortByName(cluster.checkedServers, names);
    for (const name of names) world.host(name)?.start();
    for (const line of script.lines) world.timeline.at(line.at, () => act(line));
    const last = script.lines.reduce((latest, { at }) => Math.max(latest, at), 0);
    world.runUntil(last);
    let healAt = last;
    const patient = script.cluster.clean === undefined ? WHEN_WAIT : CLEAN_WAIT;
    while (triggers.waiting() > 0 && healAt < last + patient) {
      healAt += POLL;
      world.runUntil(healAt);
    }
    idle.push(...triggers.disarm());
    for (const [host, faults] of cluster.faults) {
      for (const { call, code, count, left } of faults) {
        if (left === count) idle.push(`fail ${host} ${call} ${code}: no such call was made`);
      }
    }
    heal(cluster);
    const rounds = allowed.rounds();
    const transfer = transferMicros(
      cluster.bytes,
      nodes.size,
      Math.min(allowed.slowest(), allowed.slowestBound()),
    );
    const span = rounds + transfer + allowed.patience();
    let bound = healAt + span;
    let now = healAt;
    let wasOffered = false;
    let wasRefused = false;
    let wellSince: number | null = null;
    let isExcused = false;
    const poll = POLL * Math.ceil(nodes.size / POLLED_MAX);
    for (;;) {
      const { missing, exemptions: excused, isOffered } = judge();
      isExcused = excused.length > 0;
      wellSince = missing === null ? (wellSince ?? now) : null;
      // Extend the deadline when a blocking download has just been aborted, because the next version only starts to
      // spread now. Such a download either had no source, or was rejected by the other servers' check hooks.
      const isRefused = script.cluster.hooks !== undefined && oracle.isFetchingRefused(coreSites(cluster));
      const hasGone = (wasOffered && !isOffered) || (wasRefused && !isRefused);
      if (hasGone) bound = Math.max(bound, now + rounds + transfer);
      wasOffered = isOffered;
      wasRefused = isRefused;
      // An unobtainable image is advertised like any other. Until it is aborted, it displaces other images under
      // auto-clean. Until it has been idle for a while, its index also occupies memory that other downloads need.
      const isKept = isOffered && script.cluster.clean !== undefined;
      const isInTheWay = isOffered && script.cluster.limits?.downloadIndexBytesMax !== undefined;
      const end = bound + (isKept || isRefused ? ABANDON : isInTheWay ? 2 * requestMs * MILLISECOND : 0);
      if (now >= end && missing !== null) throw new Violation("not_converged", missing);
      if (
        now >= end ||
        (missing === null && !uploading() && oracle.hooks.findUnfinished(coreSites(cluster)) === null)
      )
        break;
      now = Math.min(now + poll, end);
      world.runUntil(now);
    }
    world.runUntil(now + AFTERMATH);
    while (cluster.readers.endsAt() > 0) world.runUntil(world.timeline.now() + POLL);
    const sites = coreSites(cluster);
    const isClean = cast.speaks && letClean(sites);
    if (
      isClean &&
      script.cluster.core === undefined &&
      judge().exemptions.length === 0 &&
      cluster.hostile.size === 0 &&
      !allowed.isNeverQuiet()
    ) {
      // Wait until delayed duplicates have arrived, and until servers that crashed have verified and repaired their
      // images.
      const quietAt = healAt + Math.max(allowed.latest(), cluster.hasDataLoss ? REPAIRED : 0);
      // A version whose check hook timed out is retried later, and the other servers may hold it back until then.
      const checkedAt = unchecked() === 0 ? 0 : world.timeline.now() + unchecked() + HOOKED + rounds;
      world.runUntil(Math.max(world.timeline.now(), quietAt, checkedAt));
      if (oracle.isFetchingRefused(sites)) world.runUntil(world.timeline.now() + ABANDON);
      const before = pathsAwaited();
      oracle.beginQuiescence(sites, world.timeline.now());
      world.runUntil(world.timeline.now() + REST);
      // Wait for running disk requests, because they create temporary files. The last-run time, for example, is written
      // once a minute.
      const until = world.timeline.now() + REST;
      while (world.timeline.now() < until && isWriting(sites)) world.runUntil(world.timeline.now() + POLL);
      const awaited = new Set([...before, ...pathsAwaited()]).size;
      const paths = new Set([...clients.values()].map(({ upload }) => upload.path)).size;
      const time = world.timeline.now();
      const fanout = gossipFanout;
      oracle.endQuiescence({ checkedServers: sites, time, round, fanout, servers: nodes.size, awaited, paths, unresponsivePeers: unheard });
      judgeLogs(sites);
      judgeHistories(cluster, sites);
      judgeViews(cluster, sites);
      cluster.whiteBox.settle(hostsOf(sites.map(({ host }) => host)), "rests");
      if (allowed.isStable()) oracle.checkClientsExited(waitingClients());
      if (allowed.isCalm()) oracle.checkFaultFreeEnd(sites.map(({ host }) => host));
    }
    for (const site of sites) oracle.check(site);
    const unended = oracle.hooks.findUnfinished(sites);
    if (unended !== null) throw new Violation("hook_forgotten", unended);
    let end = judge();
    if (end.missing !== null && isExcused) {
      // A version that seemed unobtainable has appeared after all, so give it time to spread.
      world.runUntil(world.timeline.now() + span);
      end = judge();
    }
    if (end.missing !== null) throw new Violation("not_converged", `again: ${end.missing}`);
    // Skip this check if there is a Byzantine server, which can advertise an unobtainable image for ever.
    if (end.exemptions.length > 0 && cluster.hostile.size === 0) {
      world.runUntil(world.timeline.now() + ABANDON + span);
      const { missing } = judge(true);
      if (missing !== null)
        throw new Violation("not_converged", `an unavailable version blocks convergence: ${missing}`);
      const late = judge();
      if (late.missing === null) end = late; // a version that arrived late no longer needs an exemption
    }
    if (cast.speaks && cluster.hostile.size === 0 && !isOperated && script.cluster.core === undefined)
      judgeLevels(cluster, coreSites(cluster));
    if (end.exemptions.length === 0 && cluster.hostile.size === 0 && script.cluster.core === undefined)
      cluster.whiteBox.settle(hostsOf(sites.map(({ host }) => host)), "healed");
    const isKnown = end.exemptions.length === 0 && cluster.hostile.size === 0 && !isOperated;
    if (cast.speaks && isKnown) readAll(cluster, coreSites(cluster), limits);
    return { convergedAfter: wellSince === null ? null : wellSince - healAt, excused: end.exemptions };
  }

  /** Checks that each problem that has left the status page is logged as resolved within a grace period. */
  function judgeLogs(sites: readonly Site[]): void {
    const unended = (): readonly string[] =>
      hostsOf(sites.map(({ host }) => host)).flatMap((host) => {
        const page = pageAt(host, "/status/") as { readonly problems: readonly { about: string }[] } | null;
        const told = page?.problems.map(({ about }) => about);
        return told === undefined ? [] : oracle.unresolvedProblems(host.name, told);
      });
    const before = unended();
    if (before.length === 0) return;
    world.runUntil(world.timeline.now() + TOLD);
    const silent = unended().find((each) => before.includes(each));
    if (silent !== undefined)
      throw new Violation("problem_untold", `a problem was never logged as resolved: ${silent}`);
  }

  /**
   * Runs until all images have expired and auto-clean has finished, then checks the result. Returns false if that would
   * take too long.
   */
  function letClean(sites: readonly Site[]): boolean {
    const cleaned = sites.filter(({ clean }) => clean !== null);
    const wait = oracle.timeUntilExpiry(cleaned);
    if (cleaned.length === 0) return true;
    if (wait > OLD_WAIT_MAX) return false;
    // A damaged image is downloaded again, and cannot be removed until that download completes or is aborted.
    world.runUntil(world.timeline.now() + wait + CLEANED + (cluster.hasDataLoss ? ABANDON : 0));
    // Removal also waits for a download to the same path whose image all peers have removed in the meantime.
    if (oracle.isCleaningHeld(cleaned)) world.runUntil(world.timeline.now() + ABANDON + CLEANED);
    oracle.checkAutoCleanDone(cleaned);
    return true;
  }

  function act(line: Line): void {
    const deed = deedOf(line.verb);
    const go = (): void => {
      world.trace.note(printVerb(deed), hostOf(deed));
      if (!perform(cluster, cast, deed)) idle.push(printLine(line));
    };
    if (line.verb.kind === "when") triggers.arm(line.verb, printLine(line), go);
    else go();
  }

  function waitingClients(): readonly number[] {
    return (
      [...clients.values()]
        .filter(({ name }) => world.host(name)?.state() === "running" && !cluster.damaged.has(name))
        // Exempt clients with `--confirm`, which poll each server only twice a minute.
        .filter(({ upload }) => upload.confirm === undefined)
        // Exempt backdated uploads, because servers do not download an image that auto-clean would remove immediately.
        .filter(({ upload }) => script.cluster.clean === undefined || upload.skew >= 0)
        .map(({ id }) => id)
    );
  }

  /** Returns true if a client is still running. Its upload may yet be accepted, and must then spread too. */
  function uploading(): boolean {
    return pathsAwaited().size > 0;
  }

  /** Returns the paths that running clients are uploading to or awaiting receipts for. */
  function pathsAwaited(): ReadonlySet<string> {
    const running = [...clients.values()].filter(({ name }) => world.host(name)?.state() === "running");
    return new Set(running.map(({ upload }) => upload.path));
  }

  function hostsOf(named: Iterable<string>): readonly Host[] {
    return Array.from(named, (name) => world.host(name)).filter((host) => host !== undefined);
  }

  function isWriting(sites: readonly Site[]): boolean {
    return hostsOf(sites.map(({ host }) => host)).some((host) => host.requests().size > 0);
  }

  function efficiencies(): readonly number[] {
    const servers = hostsOf(coreSites(cluster).map(({ host }) => host));
    return [...clients.values()].flatMap(({ id, name }) => {
      const client = world.host(name);
      const reached = client === undefined ? null : cluster.deliveries.efficiency(id, client, servers);
      return reached === null ? [] : [reached];
    });
  }

  let result: { convergedAfter: number | null; excused: readonly Excuse[] } = {
    convergedAfter: null,
    excused: [],
  };
  let failure: Failure | null = null;
  try {
    result = run();
    cluster.customChecker?.checkAtEnd();
  } catch (error) {
    failure = failureOf(error, cluster);
  }
  world.close();
  return {
    ...result,
    failure,
    digest: options.counted === true ? "" : world.digest(),
    steps: world.trace.steps(),
    time: world.timeline.now(),
    servers: nodes.size,
    faults: tally.faults(),
    cells: tally.faultsByPhase(),
    isValid: (tally.trafficBeforeFault() ?? world.network.counts.delivered) >= CALM_MIN * script.cluster.nodes,
    sights: tally.rareEvents(),
    idle: failure === null ? idle : [],
    traffic: trafficOf(hostsOf(nodes.keys()), hostsOf(clients.keys())),
    efficiencies: efficiencies(),
    world,
  };
}

function failureOf(error: unknown, { world, nodes, clients }: Cluster): Failure {
  const where = { step: world.trace.steps(), time: world.timeline.now() };
  // Keep a custom protocol's message unchanged, and name no host, so that the causal trace covers all servers.
  if (error instanceof Violation && error.code.startsWith("own_"))
    return { code: error.code, detail: error.message, host: null, ...where };
  if (error instanceof MachineFailure && error.cause instanceof Mistake) throw error.cause;
  if (error instanceof Violation) {
    const named = [...nodes.keys()].find((name) => new RegExp(`\\b${name}\\b`).test(error.message)) ?? null;
    // Replace the oracle's upload IDs with client names, because `#7` denotes a content number in a script.
    const detail = error.message.replace(/#(\d+)\b/g, (number, id: string) => {
      const client = [...clients.values()].find((spec) => spec.id === Number(id));
      return client === undefined ? number : `the upload of ${client.name}`;
    });
    return { code: error.code, detail, host: named, ...where };
  }
  if (error instanceof MachineFailure) {
    return { code: "machine_failed", detail: error.message, host: error.host, ...where };
  }
  throw error;
}

function sortByName<T>(map: Map<string, T>, names: readonly string[]): void {
  const entries = names.flatMap((name) => {
    const value = map.get(name);
    return value === undefined ? [] : [[name, value] as const];
  });
  map.clear();
  for (const [name, value] of entries) map.set(name, value);
}

/** Returns the host that an action applies to. */
function hostOf(verb: Verb): string {
  if (verb.kind === "split") return verb.from[0] ?? "*";
  if (verb.kind === "run") return "*";
  return "host" in verb ? verb.host : "client" in verb ? verb.client : verb.from;
}
