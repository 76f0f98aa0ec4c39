/**
 * Runs a script against a protocol, and returns the outcome.
 *
 *   build the cluster -> perform each action at its time -> end all faults -> wait for convergence -> final checks
 *
 * The checkers observe every step, and the first violation ends the run.
 */
import { keyedPrng, shuffle } from "../../kernel/core/base/prng.ts";
import { readStatusPage, problemsAt } from "../invariants/white-box/checker.ts";
import { ABANDON_MICROS, allowancesOf, HOOK_DRAIN_MICROS } from "./checks/convergence-deadlines.ts";
import { addNode } from "./cluster/create-server.ts";
import { createCluster } from "./cluster/cluster.ts";
import { MachineFailure } from "../world/hosts/machine-failure.ts";
import { performAction } from "./faults/perform-action.ts";
import { checkFinalExpectations, scheduleExpectations } from "./expectations/expectations.ts";
import { healCluster } from "./faults/heal.ts";
import { checkVersionHistories } from "./checks/collect-version-history.ts";
import type { Host } from "../world/hosts/host-types.ts";
import { withDeterminismGuard } from "../world/hosts/determinism-guard.ts";
import {
  checkLevelMismatchReported,
  checkPeerViews,
} from "../invariants/black-box/membership/peer-status-pages.ts";
import { ProtocolApiError } from "./protocols/custom-invariants.ts";
import { checkFinalScrub } from "./checks/final-scrub.ts";
import type { RunOptions } from "./run-options.ts";
import {
  actionOfVerb,
  type Line,
  printLine,
  printVerb,
  type Script,
  type Verb,
  serverNames,
} from "../scenarios/script/script.ts";
import { withConstants } from "../scenarios/script/kernel-constants.ts";
import type { ProtocolUnderTest } from "./protocols/protocol-interface.ts";
import type { CoverageCounts } from "./faults/fault-coverage.ts";
import { MILLISECOND, SECOND } from "../world/hosts/timeline.ts";
import { type TrafficTotals, measureTraffic } from "../experiments/performance/traffic.ts";
import type { World } from "../world/hosts/world.ts";
import { type SimulatedCluster, coreServers, isCore } from "./cluster/cluster-state.ts";
import { type CheckedServer, directoriesInUse } from "../invariants/black-box/storage/published-trees.ts";
import {
  type ConvergenceExemption,
  type ConvergenceResult,
  transferMicros,
} from "../invariants/black-box/replication/convergence.ts";
import { Violation, type ViolationCode } from "../invariants/violation.ts";
import { isRejectedByCheckHook } from "../invariants/black-box/releases/hook-execution.ts";

export type RunOutcome = {
  readonly digest: string;
  readonly steps: number;
  /** Simulated time at the end of the run, in microseconds. */
  readonly time: number;
  readonly failure: RunFailure | null;
  /** Microseconds from the end of the faults until convergence, or null if the servers never converged. */
  readonly convergedAfter: number | null;
  readonly excused: readonly ConvergenceExemption[];
  /** Number of servers at the end of the run. */
  readonly servers: number;
  /** Number of injected faults by kind, and (in `cells`) by kind and server phase. */
  readonly faults: CoverageCounts;
  readonly cells: CoverageCounts;
  /** True if there was enough traffic before the first fault. A run without traffic tests nothing. */
  readonly isValid: boolean;
  /** How often each rare situation that a hunt should cover occurred in this run. */
  readonly sights: CoverageCounts;
  /** Script lines that had no effect. The list is empty if the run failed. */
  readonly idle: readonly string[];
  readonly traffic: TrafficTotals;
  /**
   * For each upload that all servers confirmed over bandwidth-limited links, its theoretical minimum time divided by
   * its actual time.
   */
  readonly efficiencies: readonly number[];
  readonly world: World;
};

type RunResult = Pick<RunOutcome, "convergedAfter" | "excused">;

export type RunFailure = {
  readonly code: ViolationCode;
  readonly detail: string;
  /** The host that violated the invariant, if it can be identified. */
  readonly host: string | null;
  readonly step: number;
  readonly time: number;
};

const WARMUP_DATAGRAMS_MIN = 2; // minimum datagrams per server before the first fault
const TRIGGER_WAIT_MICROS = 5 * SECOND; // how long pending `when` lines may extend the faults after the last line
const AUTO_CLEAN_TRIGGER_WAIT_MICROS = 16 * SECOND; // the same with auto-clean: two retention passes, or one index collection
const EXPIRY_WAIT_MAX_MICROS = 400 * SECOND; // server clocks and signature timestamps may differ by five minutes
const AUTO_CLEAN_MICROS = 60 * SECOND; // two retention passes and one retry
const POLL_MICROS = 50 * MILLISECOND;
const POLLED_SERVERS_MAX = 50; // larger clusters are polled proportionally less often
const STABILITY_MICROS = 3 * SECOND; // convergence must persist for this long
const REPAIR_MICROS = 30 * SECOND; // after an unclean start, a server verifies only one or two images per round
const RESOLUTION_GRACE_MICROS = 12 * SECOND; // grace period for logging a problem as resolved, because it may recur
const QUIESCENCE_MICROS = 5 * SECOND; // duration of the quiescence check

export function runScript(script: Script, protocol: ProtocolUnderTest, options: RunOptions = {}): RunOutcome {
  const run = (): RunOutcome => runDeterministically(script, protocol, options);
  return withConstants(script.cluster.constants, () => withDeterminismGuard(run));
}

function runDeterministically(script: Script, protocol: ProtocolUnderTest, options: RunOptions): RunOutcome {
  const cluster = createCluster(script, protocol, options);
  const { world, oracle, coverage, triggers, nodes, clients } = cluster;
  const ineffectiveLines: string[] = [];
  const { gossipIntervalMs, gossipFanout, requestMs } = cluster.limits;
  const allowances = allowancesOf(cluster);
  const { isReconfigured, hasMixedHooks, unresponsivePeers, hookBackoff } = allowances;
  const round = gossipIntervalMs * MILLISECOND;
  const coreNames = (): readonly string[] => coreServers(cluster).map(({ host }) => host);
  const coreHosts = (): readonly Host[] => hostsOf(coreNames());
  options.built?.(world);

  function evaluateConvergence(abandoned = false): ConvergenceResult {
    const clientOf = (id: number) => [...clients.values()].find((each) => each.id === id);
    const hasRefused = (server: string, id: number): boolean =>
      cluster.refused.has(`${clientOf(id)?.name} ${world.host(server)?.station.address}`);
    const hasClientExited = (id: number): boolean => {
      const spec = clientOf(id);
      if (spec === undefined || world.host(spec.signer ?? spec.name)?.state() === "down") return true;
      if (cluster.spuriouslyRejected.has(spec.name)) return true;
      // A client that performs a rollback has no files, so it cannot supply the image if the servers' copies are
      // damaged.
      if (spec.known !== null && cluster.hasDataLoss) return true;
      // The client may not know that a server aborted or superseded its upload, because the notification was corrupted.
      if (cluster.damaged.has(spec.name) && cluster.abandonedClients.has(spec.name)) return true;
      // A client cannot discover other servers if each of its entry points is Byzantine or has rejected it.
      const hasNotRejected = (name: string): boolean => cluster.hostile.size === 0 || !hasRefused(name, id);
      // A server in closed mode drops a client's connections if the client's key has expired or its directory is no
      // longer configured.
      const admits = (name: string): boolean => {
        const server = cluster.checkedServers.get(name);
        if (server === undefined || nodes.get(name)?.security?.mode !== "closed") return true;
        return server.levels > 0 && server.lasting.includes(spec.upload.key ?? "known");
      };
      return !spec.upload.to.some(
        (name) => isCore(script, name) && !cluster.hostile.has(name) && hasNotRejected(name) && admits(name),
      );
    };
    return oracle.convergence({
      servers: coreServers(cluster),
      hasClientExited,
      hasRefused,
      abandoned,
      time: world.timeline.now(),
      textOnly: [...nodes.values()].some(({ isOld: isLegacy }) => isLegacy === true),
      // The core servers may be unable to obtain a version that only servers outside the core have held.
      hasExcludedServers:
        cluster.hostile.size > 0 || script.cluster.core !== undefined || isReconfigured || hasMixedHooks,
    });
  }

  function run(): RunResult {
    const names = serverNames(script.cluster.nodes);
    const order =
      options.shuffle === undefined ? names : shuffle(keyedPrng("order", String(options.shuffle)), names);
    for (const name of order) addNode(cluster, name, order);
    // Undo the shuffle by sorting the servers by name, so that later actions on all servers run in a fixed order.
    sortByName(nodes, names);
    sortByName(cluster.checkedServers, names);
    for (const name of names) world.host(name)?.start();
    for (const line of script.lines) world.timeline.at(line.at, () => scheduleLine(line));
    const timed = [...script.lines, ...scheduleExpectations(cluster)];
    const last = timed.reduce((latest, { at }) => Math.max(latest, at), 0);
    world.runUntil(last);
    let healAt = last;
    const triggerWait =
      script.cluster.clean === undefined ? TRIGGER_WAIT_MICROS : AUTO_CLEAN_TRIGGER_WAIT_MICROS;
    while (triggers.waiting() > 0 && healAt < last + triggerWait) {
      healAt += POLL_MICROS;
      world.runUntil(healAt);
    }
    ineffectiveLines.push(...triggers.disarm());
    for (const [host, faults] of cluster.faults) {
      for (const { call, code, count, left } of faults) {
        if (left === count) ineffectiveLines.push(`fail ${host} ${call} ${code}: no such call was made`);
      }
    }
    healCluster(cluster);
    cluster.changes.awaitEnd(cluster, coreNames());
    healAt = world.timeline.now();
    const rounds = allowances.gossipTime();
    const transfer = transferMicros(cluster.bytes, nodes.size, allowances.slowestBits());
    const span = rounds + transfer + allowances.faultRecoveryTime();
    let deadline = healAt + span;
    let now = healAt;
    let wasOffered = false;
    let wasRefused = false;
    let convergedSince: number | null = null;
    let hasExemptions = false;
    const poll = POLL_MICROS * Math.ceil(nodes.size / POLLED_SERVERS_MAX);
    for (;;) {
      const { missing, exemptions, isOffered } = evaluateConvergence();
      hasExemptions = exemptions.length > 0;
      convergedSince = missing === null ? (convergedSince ?? now) : null;
      // Extend the convergence deadline if a download that blocked its path has just been aborted, because the next
      // version only starts to spread now. Such a download either had no source, or was rejected by the other servers'
      // check hooks.
      const isRefused = script.cluster.hooks !== undefined && isFetchingRefused();
      const hasGone = (wasOffered && !isOffered) || (wasRefused && !isRefused);
      if (hasGone) deadline = Math.max(deadline, now + rounds + transfer);
      wasOffered = isOffered;
      wasRefused = isRefused;
      // An image that no source can supply still affects others. Auto-clean counts it until its download is aborted,
      // and its index occupies memory that other downloads need until it has been idle for a while.
      const displacesOthers = isOffered && script.cluster.clean !== undefined;
      const holdsIndexMemory = isOffered && script.cluster.limits?.downloadIndexBytesMax !== undefined;
      const indexMicros = holdsIndexMemory ? 2 * requestMs * MILLISECOND : 0;
      const end = deadline + (displacesOthers || isRefused ? ABANDON_MICROS : indexMicros);
      if (now >= end && missing !== null) throw new Violation("not_converged", missing);
      // The upload of a running client may yet be accepted, and must then spread too.
      const isSettled = missing === null && pathsAwaited().size === 0;
      if (now >= end || (isSettled && oracle.hooks.findUnfinished(coreServers(cluster)) === null)) break;
      now = Math.min(now + poll, end);
      world.runUntil(now);
    }
    world.runUntil(now + STABILITY_MICROS);
    while (cluster.readers.endsAt() > 0) world.runUntil(world.timeline.now() + POLL_MICROS);
    const checkedServers = coreServers(cluster);
    const isClean = protocol.speaks && runAutoClean(checkedServers);
    if (
      isClean &&
      script.cluster.core === undefined &&
      evaluateConvergence().exemptions.length === 0 &&
      cluster.hostile.size === 0 &&
      !allowances.isNeverQuiescent()
    ) {
      // Before requiring the cluster to be idle, wait until delayed duplicate packets have arrived and crashed servers
      // have verified and repaired their images.
      const quietAt =
        healAt + Math.max(allowances.duplicateDelayMax(), cluster.hasDataLoss ? REPAIR_MICROS : 0);
      // A version whose check hook timed out is retried later, and the other servers may hold it back until then.
      const checkedAt =
        hookBackoff() === 0 ? 0 : world.timeline.now() + hookBackoff() + HOOK_DRAIN_MICROS + rounds;
      world.runUntil(Math.max(world.timeline.now(), quietAt, checkedAt));
      if (isFetchingRefused()) world.runUntil(world.timeline.now() + ABANDON_MICROS);
      const before = pathsAwaited();
      oracle.quiescence.begin(checkedServers, world.timeline.now());
      world.runUntil(world.timeline.now() + QUIESCENCE_MICROS);
      // Wait for running disk requests, because they create temporary files. Even an idle server saves the current time
      // to disk once a minute.
      const until = world.timeline.now() + QUIESCENCE_MICROS;
      while (world.timeline.now() < until && coreHosts().some((host) => host.requests().size > 0))
        world.runUntil(world.timeline.now() + POLL_MICROS);
      const awaited = new Set([...before, ...pathsAwaited()]).size;
      const paths = new Set([...clients.values()].map(({ upload }) => upload.path)).size;
      const traffic = { round, fanout: gossipFanout, servers: nodes.size, awaited, paths, unresponsivePeers };
      oracle.quiescence.end({ ...traffic, checkedServers, time: world.timeline.now() });
      checkProblemLogs();
      checkVersionHistories(cluster, checkedServers);
      checkPeerViews(cluster, checkedServers);
      cluster.whiteBox.settle(coreHosts(), "checkQuiescent");
      if (allowances.hasStableMembership()) oracle.uploadResults.checkExited(waitingClients());
      if (allowances.isFaultFree()) {
        oracle.faultFree.checkAtEnd(coreNames());
        oracle.uploadResults.checkFaultFreeEnd(coreNames());
      }
    }
    for (const server of checkedServers) oracle.trees.review(server, false);
    const unfinishedHook = oracle.hooks.findUnfinished(checkedServers);
    if (unfinishedHook !== null) throw new Violation("hook_forgotten", unfinishedHook);
    let end = evaluateConvergence();
    if (end.missing !== null && hasExemptions) {
      // A version that seemed unobtainable has appeared after all, so give it time to spread.
      world.runUntil(world.timeline.now() + span);
      end = evaluateConvergence();
    }
    if (end.missing !== null) throw new Violation("not_converged", `again: ${end.missing}`);
    // Skip this check if there is a Byzantine server, which can advertise an unobtainable image for ever.
    if (end.exemptions.length > 0 && cluster.hostile.size === 0) {
      world.runUntil(world.timeline.now() + ABANDON_MICROS + span);
      const { missing } = evaluateConvergence(true);
      if (missing !== null)
        throw new Violation("not_converged", `an unavailable version blocks convergence: ${missing}`);
      const late = evaluateConvergence();
      if (late.missing === null) end = late; // a version that arrived late no longer needs an exemption
    }
    const isComplete = end.exemptions.length === 0 && cluster.hostile.size === 0;
    if (isComplete) cluster.changes.check(cluster, coreNames());
    if (protocol.speaks && cluster.hostile.size === 0 && !isReconfigured && script.cluster.core === undefined)
      checkLevelMismatchReported(cluster, coreServers(cluster));
    if (isComplete && script.cluster.core === undefined)
      cluster.whiteBox.settle(coreHosts(), "checkConverged");
    // Detecting damage needs no peer, so only a server's own reconfiguration exempts it.
    const unchanged = coreServers(cluster).filter(({ isChanged }) => !isReconfigured || !isChanged);
    if (protocol.speaks && isComplete) checkFinalScrub(cluster, unchanged);
    return {
      convergedAfter: convergedSince === null ? null : convergedSince - healAt,
      excused: end.exemptions,
    };
  }

  /** Checks that each problem that has left the status page is logged as resolved within a grace period. */
  function checkProblemLogs(): void {
    const unresolved = (): readonly string[] =>
      coreHosts()
        .filter((host) => readStatusPage(host, "/status/") !== null)
        .flatMap((host) => oracle.problems.unresolved(host.name, problemsAt(host)));
    const before = unresolved();
    if (before.length === 0) return;
    world.runUntil(world.timeline.now() + RESOLUTION_GRACE_MICROS);
    const unlogged = unresolved().find((each) => before.includes(each));
    if (unlogged !== undefined)
      throw new Violation("problem_untold", `a problem was never logged as resolved: ${unlogged}`);
  }

  /**
   * Runs until all images have expired and auto-clean has finished, then checks the result. Returns false if that would
   * take too long.
   */
  function runAutoClean(checkedServers: readonly CheckedServer[]): boolean {
    const cleaned = checkedServers.filter(({ clean }) => clean !== null);
    const { autoClean, admission } = oracle;
    const wait = Math.max(0, ...cleaned.map((server) => autoClean.timeUntilExpiry(server)));
    if (cleaned.length === 0) return true;
    if (wait > EXPIRY_WAIT_MAX_MICROS) return false;
    // A damaged image is downloaded again, and cannot be removed until that download completes or is aborted.
    world.runUntil(
      world.timeline.now() + wait + AUTO_CLEAN_MICROS + (cluster.hasDataLoss ? ABANDON_MICROS : 0),
    );
    // Auto-clean cannot remove an image while a download to the same path is running. If all peers have removed that
    // download's image, wait for it to be aborted.
    const isHeld = (server: CheckedServer): boolean =>
      admission.downloadingAt(server.host, autoClean.overdue(server, world.timeline.now()) ?? "") !== null;
    if (cleaned.some(isHeld)) world.runUntil(world.timeline.now() + ABANDON_MICROS + AUTO_CLEAN_MICROS);
    for (const server of cleaned) {
      const path = autoClean.overdue(server, world.timeline.now());
      if (path !== null && !autoClean.isSuspended(server, world.timeline.now()))
        throw new Violation(
          "kept_too_long",
          `${server.host} still has ${path}, although no retention rule keeps it`,
        );
    }
    return true;
  }

  /**
   * Returns true if a server is downloading a version that its check hook rejects. If all peers have rejected it, the
   * download ends only by timeout.
   */
  function isFetchingRefused(): boolean {
    const { ledger, admission } = oracle;
    const isRefused = (server: CheckedServer, path: string): boolean => {
      const content = ledger.contentOf(path, admission.downloadingAt(server.host, path) ?? "");
      return content !== null && isRejectedByCheckHook(server, content);
    };
    const directories = coreServers(cluster).flatMap((server) => directoriesInUse(server, ledger));
    return directories.some((server) =>
      ledger.pathsBelow(server.key).some((path) => isRefused(server, path)),
    );
  }

  function scheduleLine(line: Line): void {
    const action = actionOfVerb(line.verb);
    const execute = (): void => {
      world.trace.note(printVerb(action), hostOf(action));
      if (!performAction(cluster, action)) ineffectiveLines.push(printLine(line));
    };
    if (line.verb.kind === "when") triggers.arm(line.verb, printLine(line), execute);
    else execute();
  }

  function waitingClients(): readonly number[] {
    return (
      [...clients.values()]
        .filter(({ name }) => world.host(name)?.state() === "running" && !cluster.damaged.has(name))
        // Exempt clients with `--confirm`, which poll each server only twice a minute.
        .filter(({ upload }) => upload.confirm === undefined)
        // Exempt uploads signed with a past timestamp, because servers do not download an image that auto-clean would
        // remove immediately.
        .filter(({ upload }) => script.cluster.clean === undefined || upload.skew >= 0)
        .map(({ id }) => id)
    );
  }

  /** Returns the paths that running clients are uploading to or awaiting receipts for. */
  function pathsAwaited(): ReadonlySet<string> {
    const running = [...clients.values()].filter(({ name }) => world.host(name)?.state() === "running");
    return new Set(running.map(({ upload }) => upload.path));
  }

  function hostsOf(named: Iterable<string>): readonly Host[] {
    return Array.from(named, (name) => world.host(name)).filter((host) => host !== undefined);
  }

  function efficiencies(): readonly number[] {
    const servers = coreHosts();
    return [...clients.values()].flatMap(({ id, name }) => {
      const client = world.host(name);
      const reached = client === undefined ? null : cluster.deliveries.efficiency(id, client, servers);
      return reached === null ? [] : [reached];
    });
  }

  let result: RunResult = { convergedAfter: null, excused: [] };
  let failure: RunFailure | null = null;
  try {
    result = run();
    checkFinalExpectations(cluster);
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
    faults: coverage.faults(),
    cells: coverage.faultsByPhase(),
    isValid:
      (coverage.trafficBeforeFault() ?? world.network.counts.delivered) >=
      WARMUP_DATAGRAMS_MIN * script.cluster.nodes,
    sights: coverage.rareEvents(),
    idle: failure === null ? ineffectiveLines : [],
    traffic: measureTraffic(hostsOf(nodes.keys()), hostsOf(clients.keys())),
    efficiencies: efficiencies(),
    world,
  };
}

function failureOf(error: unknown, { world, clients }: SimulatedCluster): RunFailure {
  const where = { step: world.trace.steps(), time: world.timeline.now() };
  // Keep a custom protocol's message unchanged, and name no host, so that the causal trace covers all servers.
  if (error instanceof Violation && error.code.startsWith("own_"))
    return { code: error.code, detail: error.message, host: null, ...where };
  if (error instanceof MachineFailure && error.cause instanceof ProtocolApiError) throw error.cause;
  if (error instanceof Violation && error.code === "expectation_failed")
    return { code: error.code, detail: error.message, host: error.host, ...where };
  if (error instanceof Violation) {
    // Replace the oracle's upload IDs with client names, because `#7` denotes a content number in a script.
    const detail = error.message.replace(/#(\d+)\b/g, (number, id: string) => {
      const client = [...clients.values()].find((spec) => spec.id === Number(id));
      return client === undefined ? number : `the upload of ${client.signer ?? client.name}`;
    });
    return { code: error.code, detail, host: error.host, ...where };
  }
  if (error instanceof MachineFailure) {
    return { code: "machine_failed", detail: error.message, host: error.host, ...where };
  }
  throw error;
}

function sortByName<T>(map: Map<string, T>, names: readonly string[]): void {
  for (const name of names) {
    const value = map.get(name) as T;
    if (map.delete(name)) map.set(name, value);
  }
}

/** Returns the host that an action applies to. */
function hostOf(verb: Verb): string {
  if (verb.kind === "split") return verb.from[0] ?? "*";
  if (verb.kind === "run") return "*";
  return "host" in verb ? verb.host : "client" in verb ? verb.client : verb.from;
}
