/**
 * Finds the buffers in a node's state that hold file contents or index texts. A recording stores only their lengths.
 */
import type { DownloadDiskPurpose } from "../../block-scheduling/download-state.ts";
import type { NodeState } from "../state/node-state.ts";

export function payloadBuffersOf({ connections, downloads, runtime }: NodeState): ReadonlySet<object> {
  const { recent, pushedIndexes, running, early } = downloads;
  const all = new Set<object>(recent.values());
  const addStreamOf = (purpose: DownloadDiskPurpose): void => {
    if (purpose.kind === "write" && purpose.stream !== undefined) all.add(purpose.stream.bytes);
  };
  for (const { text } of pushedIndexes.values()) all.add(text);
  // A download can end while its stage is being scanned.
  const scanned = [...runtime.operations.waiting.values()].flatMap((each) =>
    each.kind === "hook_written" ? [each.download] : [],
  );
  for (const { text, indexFetch, early: earlyStart } of [
    ...running.values(),
    ...early.values(),
    ...scanned,
  ]) {
    if (text !== null) all.add(text);
    if (indexFetch.uploadedIndex !== null) all.add(indexFetch.uploadedIndex.text);
    for (const { request, purpose } of earlyStart?.held ?? []) {
      if ("bytes" in request) all.add(request.bytes);
      addStreamOf(purpose);
    }
  }
  for (const operation of runtime.operations.waiting.values()) {
    if (operation.kind === "serve_compress") all.add(operation.response.data);
    if (operation.kind === "fetch") addStreamOf(operation.purpose);
  }
  for (const { compressed } of connections.decompression.waiting.values()) all.add(compressed.bytes);
  for (const { streams } of downloads.compressed.images.values())
    for (const { bytes } of streams.values()) all.add(bytes);
  return all;
}
