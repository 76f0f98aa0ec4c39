/**
 * Finds the buffers in a node's state that hold file contents or index texts. A recording stores only their lengths.
 */
import type { NodeState } from "../state/node-state.ts";

export function payloadBuffersOf({ downloads, runtime }: NodeState): ReadonlySet<object> {
  const { recent, pushedIndexes, running, early } = downloads;
  const all = new Set<object>(recent.values());
  for (const { text } of pushedIndexes.values()) all.add(text);
  for (const { text, uploadedIndex, early: earlyStart } of [...running.values(), ...early.values()]) {
    if (text !== null) all.add(text);
    if (uploadedIndex !== null) all.add(uploadedIndex.text);
    for (const { request } of earlyStart?.held ?? []) if ("bytes" in request) all.add(request.bytes);
  }
  for (const operation of runtime.operations.waiting.values())
    if (operation.kind === "serve_compress") all.add(operation.response.data);
  return all;
}
