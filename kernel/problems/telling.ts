/**
 * Problems in the log: one line when a problem begins, and one when it has ended.
 *
 *   begins -> told -> gone -> gone for `GONE_MS`: told as ended
 *               ^-------'  back before that
 *
 * While it lasts, another text is news; the same one with another number, or one of before, is not.
 */
import type { About } from "../about.ts";
import { rfc3339 } from "../rfc3339.ts";
import { type NodeState, trace } from "../node/state.ts";
import { problem } from "./state.ts";

/** A disk at its limit has room and has none several times a minute. */
const GONE_MS = 10_000;
/** Of one problem: a text that is another one each time would fill the log. */
const TEXTS_MAX = 8;
/** Beyond that the oldest are told as ended at once. */
const GONE_MAX = 1_000;

/** An operator has changed something: each answer to that is news, also one of before. */
export function problemAnew(node: NodeState, about: About, what: string | null): void {
  node.problems.telling.told.get(about)?.texts.splice(0);
  problem(node, about, what);
}

/** After each event. */
export function tellProblems(node: NodeState): void {
  const { list, telling } = node.problems;
  const { changed, told, gone } = telling;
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

/** Also once a round, when nothing happens. */
export function tellEnded(node: NodeState): void {
  const { told, gone } = node.problems.telling;
  for (const [about, at] of gone) {
    if (node.now.mono - at < GONE_MS && gone.size <= GONE_MAX) return;
    gone.delete(about);
    const since = told.get(about)?.since ?? node.now;
    told.delete(about);
    const seconds = Math.round((at - since.mono) / 1000);
    trace(node, "problem_over", { about, since: rfc3339(since.wall), lasted_s: seconds });
  }
}

/** Numbers that are words of their own, with a unit or without; those of paths, addresses and lines stay. */
function withoutNumbers(text: string): string {
  return text.replace(/(?<![^\s(])\d+(?:\.\d+)?(?=[a-zA-Z%]{0,3}(?![^\s),;:]))/g, "0");
}
