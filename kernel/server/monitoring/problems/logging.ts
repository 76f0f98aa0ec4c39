/**
 * Logs one line when a problem is raised and one when it is resolved, while suppressing flapping.
 *
 *   raised -> logged -> cleared -> stays cleared for `RESOLVE_DELAY_MS`: logged as resolved
 *               ^----------'  raised again before that
 *
 * A new message for an ongoing problem is logged too, unless it was logged before or differs only in its numbers.
 */
import type { Problem } from "../../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { rfc3339 } from "../../../core/base/rfc3339.ts";
import { type NodeState, logEvent } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";

/**
 * How long a problem must stay cleared before it is logged as resolved. A nearly full disk can flap several times a
 * minute.
 */
const RESOLVE_DELAY_MS = 10_000;
/** Maximum number of messages logged per problem, so that a constantly changing message cannot flood the log. */
const MESSAGES_PER_PROBLEM_MAX = 8;
/**
 * Maximum number of cleared problems awaiting their log line. Beyond it, the oldest are logged as resolved immediately.
 */
const CLEARED_MAX = 1_000;

/**
 * Sets a problem and logs it even if the message is a repeat. Used after an operator's change, which always deserves
 * feedback.
 */
export function setProblemAndRelog(node: NodeState, subject: ProblemSubject, problem: Problem | null): void {
  node.problems.log.logged.get(subject)?.texts.splice(0);
  setProblem(node, subject, problem);
}

/** Logs the problems that were raised or changed. Called after every event. */
export function logProblemChanges(node: NodeState): void {
  const { list, log } = node.problems;
  const { changed, logged, cleared } = log;
  if (changed.size === 0) return;
  for (const subject of changed) {
    const message = list.get(subject)?.what;
    const before = logged.get(subject);
    if (message === undefined) {
      if (before !== undefined && !cleared.has(subject)) cleared.set(subject, node.now.mono);
      continue;
    }
    cleared.delete(subject);
    const texts = before?.texts ?? [];
    const text = withoutNumbers(message);
    if (before === undefined) logged.set(subject, { since: node.now, texts });
    if (texts.includes(text) || texts.length >= MESSAGES_PER_PROBLEM_MAX) continue;
    texts.push(text);
    logEvent(node, "problem", { about: subject, what: message });
  }
  changed.clear();
  logResolvedProblems(node);
}

/** Logs problems as resolved once they have stayed cleared for long enough. Also called once per gossip round. */
export function logResolvedProblems(node: NodeState): void {
  const { logged, cleared } = node.problems.log;
  for (const [subject, at] of cleared) {
    if (node.now.mono - at < RESOLVE_DELAY_MS && cleared.size <= CLEARED_MAX) return;
    cleared.delete(subject);
    const since = logged.get(subject)?.since ?? node.now;
    logged.delete(subject);
    const seconds = Math.round((at - since.mono) / 1000);
    logEvent(node, "problem_over", { about: subject, since: rfc3339(since.wall), lasted_s: seconds });
  }
}

/**
 * Replaces standalone numbers with 0, so that messages that differ only in a count or size compare equal. Numbers
 * within paths, addresses and line references are kept.
 */
function withoutNumbers(text: string): string {
  return text.replace(/(?<![^\s(])\d+(?:\.\d+)?(?=[a-zA-Z%]{0,3}(?![^\s),;:]))/g, "0");
}
