/**
 * Logs one line when a problem is raised and one when it is resolved, while suppressing flapping.
 *
 *   raised -> logged -> cleared -> stays cleared for `GONE_MS`: logged as resolved
 *               ^----------'  raised again before that
 *
 * A new message for an ongoing problem is logged too, unless it was logged before or differs only in its numbers.
 */
import type { About } from "../about.ts";
import { rfc3339 } from "../rfc3339.ts";
import { type NodeState, trace } from "../node/state.ts";
import { problem } from "./state.ts";

/**
 * How long a problem must stay cleared before it is logged as resolved. A nearly full disk can flap several times a
 * minute.
 */
const GONE_MS = 10_000;
/** Maximum number of messages logged per problem, so that a constantly changing message cannot flood the log. */
const TEXTS_MAX = 8;
/**
 * Maximum number of cleared problems awaiting their log line. Beyond it, the oldest are logged as resolved immediately.
 */
const GONE_MAX = 1_000;

/**
 * Sets a problem and logs it even if the message is a repeat. Used after an operator's change, which always deserves
 * feedback.
 */
export function problemAnew(node: NodeState, about: About, what: string | null): void {
  node.problems.log.logged.get(about)?.texts.splice(0);
  problem(node, about, what);
}

/** Logs the problems that were raised or changed. Called after every event. */
export function tellProblems(node: NodeState): void {
  const { list, log: telling } = node.problems;
  const { changed, logged: told, cleared: gone } = telling;
  if (changed.size === 0) return;
  for (const about of changed) {
    const what = list.get(about);
    const before = told.get(about);
    if (what === undefined) {
      if (before !== undefined && !gone.has(about)) gone.set(about, node.now.mono);
      continue;
    }
    gone.delete(about);
    const texts = before?.texts ?? [];
    const text = withoutNumbers(what);
    if (before === undefined) told.set(about, { since: node.now, texts });
    if (texts.includes(text) || texts.length >= TEXTS_MAX) continue;
    texts.push(text);
    trace(node, "problem", { about, what });
  }
  changed.clear();
  tellEnded(node);
}

/** Logs problems as resolved once they have stayed cleared for long enough. Also called once per gossip round. */
export function tellEnded(node: NodeState): void {
  const { logged: told, cleared: gone } = node.problems.log;
  for (const [about, at] of gone) {
    if (node.now.mono - at < GONE_MS && gone.size <= GONE_MAX) return;
    gone.delete(about);
    const since = told.get(about)?.since ?? node.now;
    told.delete(about);
    const seconds = Math.round((at - since.mono) / 1000);
    trace(node, "problem_over", { about, since: rfc3339(since.wall), lasted_s: seconds });
  }
}

/** Masks standalone numbers, with or without a unit. Numbers within paths, addresses and line references are kept. */
function withoutNumbers(text: string): string {
  return text.replace(/(?<![^\s(])\d+(?:\.\d+)?(?=[a-zA-Z%]{0,3}(?![^\s),;:]))/g, "0");
}
