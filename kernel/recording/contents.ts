/**
 * Finds the buffers in a node's state that hold file contents or index texts. A recording stores only their lengths.
 */
import type { NodeState } from "../node/state.ts";

export function contentsOf({ downloads }: NodeState): ReadonlySet<object> {
  const { recent, pushedIndexes: sentIndexes, running, early } = downloads;
  const all = new Set<object>(recent.values());
  for (const { text } of sentIndexes.values()) all.add(text);
  for (const { text, uploadedIndex: given, early: begun } of [...running.values(), ...early.values()]) {
    if (text !== null) all.add(text);
    if (given !== null) all.add(given.text);
    for (const { request } of begun?.held ?? []) if ("bytes" in request) all.add(request.bytes);
  }
  return all;
}
