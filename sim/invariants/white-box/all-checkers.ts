/** Creates the white-box checkers of a run and dispatches events to them. To add a checker, append it to `CHECKER_FACTORIES`. */
import type { Host } from "../../world/hosts/host-types.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { combineHandlers, parseTraceEvent, type DecodedStep } from "../dispatch.ts";
import { createConfirmationChecker } from "./confirmations.ts";
import { createAccountingChecker } from "./accounting.ts";
import { createProblemCauseChecker } from "./problem-causes.ts";
import { createFailureCauseChecker } from "./failure-causes.ts";
import { createRetentionChecker } from "./retention.ts";
import { createDownloadTimeChecker } from "./download-time.ts";
import { createMembershipChecker } from "./client-membership.ts";
import { createMajorityChecker } from "./majority-confirmations.ts";
import { createReleaseChecker } from "./hooks-and-canaries.ts";
import { createDiskReserveChecker } from "./disk-reserve.ts";
import { createDurableVoteChecker } from "./durable-votes.ts";
import { createReconfigurationChecker } from "./reconfiguration.ts";
import { createCaughtUpChecker } from "./caught-up-probe.ts";
import { createHistoryChecker } from "../model/history.ts";
import { createIdlePageChecker } from "../model/idle-pages.ts";
import { createObligationChecker } from "../model/obligations.ts";
import { createShutdownChecker } from "../model/shutdown.ts";
import { createStallCauseChecker } from "../model/stalls.ts";
import { createTransferChecker } from "../model/transfers.ts";
import { createUploadReportChecker } from "../model/upload-reports.ts";
import { createWasteChecker } from "../model/waste.ts";
import {
  indexFaultCauses,
  runningStateOf,
  type HasFault,
  type InspectedCluster,
  type WhiteBoxChecker,
} from "./checker.ts";

const CHECKER_FACTORIES: readonly ((cluster: InspectedCluster, has: HasFault) => WhiteBoxChecker)[] = [
  createConfirmationChecker,
  createAccountingChecker,
  createProblemCauseChecker,
  createFailureCauseChecker,
  createTransferChecker,
  createIdlePageChecker,
  createRetentionChecker,
  createDownloadTimeChecker,
  createMembershipChecker,
  createMajorityChecker,
  createReleaseChecker,
  createDiskReserveChecker,
  createReconfigurationChecker,
  createDurableVoteChecker,
  createCaughtUpChecker,
  createHistoryChecker,
  createObligationChecker,
  createStallCauseChecker,
  createShutdownChecker,
  createUploadReportChecker,
  createWasteChecker,
];

/**
 * The checkers are disabled in larger clusters, which are benchmarks, because the cost of polling a server grows with
 * its number of peers.
 */
const SERVERS_MAX = 20;
/**
 * Time allowed for problems to clear. A server retries a failed disk request within one minute, and an aborted image
 * after two.
 */
const SETTLE_LIMIT_MICROS = 135 * SECOND;
const SETTLE_STEP_MICROS = 3 * SECOND;

type FinalCheck = "checkConverged" | "checkQuiescent";

export type WhiteBoxCheckers = Required<
  Pick<WhiteBoxChecker, "onStart" | "onExit" | "onStep" | "onFsCall" | "onClientReport">
> & {
  /**
   * Continues the run until the checkers find no violation on these servers, and fails if one persists for too long.
   */
  settle(hosts: readonly Host[], check: FinalCheck): void;
};

/**
 * Creates all white-box checkers. `runsKernel` is true if the servers run Ciruela's kernel rather than a custom
 * protocol.
 */
export function createWhiteBoxCheckers(cluster: InspectedCluster, runsKernel: boolean): WhiteBoxCheckers {
  const { script, world, nodes, hostile } = cluster;
  const has = indexFaultCauses(script);
  const isOn = runsKernel && script.cluster.nodes <= SERVERS_MAX;
  const checkers = isOn ? CHECKER_FACTORIES.map((create) => create(cluster, has)) : [];
  const polledAt = new Map<string, number>();
  const isChecked = ({ name }: Host): boolean => isOn && nodes.has(name) && !hostile.has(name);
  const dispatchTraceEvent = combineHandlers(checkers, "onTraceEvent");
  const dispatchStep = combineHandlers(checkers, "onStep");
  const dispatchClientStep = combineHandlers(checkers, "onClientStep");
  const dispatchPoll = combineHandlers(checkers, "onPoll");
  const dispatchExit = combineHandlers(checkers, "onExit");

  function onStep(host: Host, step: DecodedStep): void {
    const { event, effects } = step;
    if (!nodes.has(host.name)) return dispatchClientStep(host, step);
    if (!isChecked(host) || (event.kind === "datagram" && effects.length === 0)) return;
    for (const effect of effects)
      if (effect.kind === "trace") dispatchTraceEvent(host, parseTraceEvent(effect.mark, effect.fields));
    dispatchStep(host, step);
    const now = world.timeline.now();
    if (event.kind !== "wake" || now - (polledAt.get(host.name) ?? 0) < 0.9 * SECOND) return;
    polledAt.set(host.name, now);
    const state = runningStateOf(host);
    if (state !== null) dispatchPoll(host, state);
  }

  function findViolation(hosts: readonly Host[], check: FinalCheck): Error | undefined {
    return hosts.filter(isChecked).flatMap((host) => {
      const state = runningStateOf(host);
      return state === null ? [] : checkers.flatMap((checker) => checker[check]?.(host, state) ?? []);
    })[0];
  }

  return {
    onStep,
    onStart: combineHandlers(checkers, "onStart"),
    onFsCall: combineHandlers(checkers, "onFsCall"),
    onClientReport: combineHandlers(checkers, "onClientReport"),
    onExit(host) {
      if (isChecked(host)) dispatchExit(host);
    },
    settle(hosts, check) {
      const until = world.timeline.now() + SETTLE_LIMIT_MICROS;
      for (let violation; (violation = findViolation(hosts, check)) !== undefined; ) {
        if (world.timeline.now() >= until) throw violation;
        world.runUntil(world.timeline.now() + SETTLE_STEP_MICROS);
      }
    },
  };
}
