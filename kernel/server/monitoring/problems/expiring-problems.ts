/**
 * Problems that expire unless they are observed again. No event marks their end: for example, a peer has an image that
 * we cannot store, and does not notify us when it removes that image.
 *
 *   observed -> reported -> observed again, which renews it -> not observed for `problemLifetimeMs`, or cleared explicitly
 */
import { isSameProblem, type Problem } from "../../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import type { Limits } from "../../../boundary/config.ts";
import type { MonoMs } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";

/**
 * Maximum number of expiring problems of one kind. A missing disk, or a peer that invents names, could otherwise create
 * thousands.
 */
const EXPIRING_PROBLEMS_MAX = 100;

/**
 * Reports or renews an expiring problem. If several causes share a subject, the first message is kept until it is no
 * longer observed, so that the log does not flap between them.
 *
 * @returns When the problem was first observed, or null if there are too many problems to record it.
 */
export function reportExpiringProblem(
  node: NodeState,
  subject: ProblemSubject,
  problem: Problem,
  lifetimeMs = problemLifetimeMs(node.config.limits),
): MonoMs | null {
  if (!node.problems.expiring.hasCapacityFor(subject, EXPIRING_PROBLEMS_MAX)) return null;
  const before = node.problems.expiring.get(subject);
  const until = (node.now.mono + lifetimeMs) as MonoMs;
  if (
    before !== undefined &&
    before.messageUntil > node.now.mono &&
    !isSameProblem(node.problems.list.get(subject), problem)
  ) {
    node.problems.expiring.set(subject, { ...before, until });
    return before.since;
  }
  setProblem(node, subject, problem);
  if (!node.problems.list.has(subject)) return null;
  const since = before?.since ?? node.now.mono;
  node.problems.expiring.set(subject, { since, until, messageUntil: until });
  return since;
}

/**
 * Returns how long an unobserved problem lasts. A reconciled listing is not fetched again for `containedMs`. Its base
 * directory is then announced again, by gossip or, if there are too many for gossip, by the periodic poll. We allow for
 * one lost poll response.
 */
function problemLifetimeMs({ containedMs, listingIntervalMs }: Limits): number {
  return containedMs + 2 * listingIntervalMs;
}

/**
 * Clears an expiring problem that was fixed or must be re-evaluated. A non-expiring problem with the same subject is
 * kept.
 */
export function clearExpiringProblem(node: NodeState, subject: ProblemSubject): void {
  if (node.problems.expiring.has(subject)) setProblem(node, subject, null);
}

/** Clears the problems that have not been observed recently. Called once per gossip round. */
export function expireProblems(node: NodeState): void {
  for (const [subject, { until }] of node.problems.expiring)
    if (until <= node.now.mono) setProblem(node, subject, null);
}
