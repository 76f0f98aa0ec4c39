/**
 * Runs a script against a protocol, and returns the outcome.
 *
 *   build the cluster -> perform each action at its time -> end all faults -> wait for convergence -> final checks
 *
 * The invariants observe every step, and the first violation ends the run.
 */
import { keyedPrng, shuffle } from "../../kernel/core/base/prng.ts";
import { addNode } from "./cluster/create-server.ts";
import { createCluster } from "./cluster/cluster.ts";
import { MachineFailure } from "../world/hosts/machine-failure.ts";
import { performAction } from "./faults/perform-action.ts";
import { checkFinalExpectations, scheduleExpectations } from "./expectations/expectations.ts";
import { healCluster } from "./faults/heal.ts";
import type { Host } from "../world/hosts/host-types.ts";
import { withDeterminismGuard } from "../world/hosts/determinism-guard.ts";
import { ProtocolApiError } from "./protocols/custom-invariants.ts";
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
import { type SimulatedCluster, healthyServers } from "./cluster/cluster-state.ts";
import type { ExemptionName } from "../invariants/exemptions.ts";
import { Violation, type ViolationCode } from "../invariants/violation.ts";
import { awaitConvergence, findUnavailablePaths, type UnavailablePath } from "./liveness.ts";
import { eventLimitOf } from "./event-limit.ts";
import { runCommands } from "./sequences/simulated-driver.ts";

export type RunOutcome = {
  readonly digest: string;
  readonly steps: number;
  /** Simulated time at the end of the run, in microseconds. */
  readonly time: number;
  readonly failure: RunFailure | null;
  /** Microseconds from the end of the faults until convergence, or null if the servers never converged. */
  readonly convergedAfter: number | null;
  readonly excused: readonly UnavailablePath[];
  /** The exemptions without which an invariant would have failed. */
  readonly exemptions: readonly ExemptionName[];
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
const POLL_MICROS = 50 * MILLISECOND;

export function runScript(script: Script, protocol: ProtocolUnderTest, options: RunOptions = {}): RunOutcome {
  const run = (): RunOutcome => runDeterministically(script, protocol, options);
  return withConstants(script.cluster.constants, () => withDeterminismGuard(run));
}

function runDeterministically(script: Script, protocol: ProtocolUnderTest, options: RunOptions): RunOutcome {
  const cluster = createCluster(script, protocol, options);
  const { world, coverage, triggers, nodes, clients } = cluster;
  const ineffectiveLines: string[] = [];
  world.trace.limitSteps(eventLimitOf(script));
  options.built?.(world, cluster.model.exemptions);

  function run(): RunResult {
    const names = serverNames(script.cluster.nodes);
    const order =
      options.shuffle === undefined ? names : shuffle(keyedPrng("order", String(options.shuffle)), names);
    for (const name of order) addNode(cluster, name, order);
    // Undo the shuffle by sorting the servers by name, so that later actions on all servers run in a fixed order.
    sortByName(cluster.model.servers, names);
    for (const name of names) world.host(name)?.start();
    for (const line of script.lines) world.timeline.at(line.at, () => scheduleLine(line));
    const timed = [...script.lines, ...scheduleExpectations(cluster)];
    const last = timed.reduce((latest, { at }) => Math.max(latest, at), 0);
    world.runUntil(last);
    for (const { verb } of script.lines)
      if (verb.kind === "commands" && protocol.speaks) runCommands(cluster, verb);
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
    options.healing?.();
    healCluster(cluster);
    return { convergedAfter: awaitConvergence(cluster), excused: findUnavailablePaths(cluster) };
  }

  function scheduleLine(line: Line): void {
    const action = actionOfVerb(line.verb);
    const execute = (): void => {
      world.trace.note(printVerb(action), hostOf(action));
      if (!performAction(cluster, action)) ineffectiveLines.push(printLine(line));
      options.acted?.();
    };
    if (line.verb.kind === "when") triggers.arm(line.verb, printLine(line), execute);
    else execute();
  }

  function hostsOf(named: Iterable<string>): readonly Host[] {
    return Array.from(named, (name) => world.host(name)).filter((host) => host !== undefined);
  }

  function efficiencies(): readonly number[] {
    const servers = healthyServers(cluster);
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
    exemptions: cluster.model.exemptions.names(),
    servers: nodes.size,
    faults: coverage.faults(),
    cells: coverage.faultsByPhase(),
    isValid:
      (coverage.trafficBeforeFault() ?? world.network.counts.delivered) >=
      WARMUP_DATAGRAMS_MIN * (script.cluster.nodes - 1),
    sights: coverage.rareEvents(),
    idle: failure === null ? ineffectiveLines : [],
    traffic: measureTraffic(hostsOf(nodes.keys()), hostsOf(clients.keys())),
    efficiencies: efficiencies(),
    world,
  };
}

function failureOf(error: unknown, { world }: SimulatedCluster): RunFailure {
  const where = { step: world.trace.steps(), time: world.timeline.now() };
  // Keep a custom protocol's message unchanged, and name no host, so that the causal trace covers all servers.
  if (error instanceof Violation && error.code.startsWith("own_"))
    return { code: error.code, detail: error.message, host: null, ...where };
  if (error instanceof MachineFailure && error.cause instanceof ProtocolApiError) throw error.cause;
  if (error instanceof Violation)
    return { code: error.code, detail: error.message, host: error.host, ...where };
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
  if (verb.kind === "run" || verb.kind === "commands") return "*";
  return "host" in verb ? verb.host : "client" in verb ? verb.client : verb.from;
}
