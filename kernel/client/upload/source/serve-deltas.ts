/**
 * Serves the requests of the `block-deltas` feature from an upload source: anchors, checksums and literal bytes.
 *
 * The bytes are not verified here. If the source has changed, the server's rebuilt block has the wrong hash, and the
 * server requests the whole block, which reveals the change.
 */
import type { BlockRanges, DiskRequest } from "../../../storage/disk-requests.ts";
import { locateRanges } from "../../../core/delta/ranges.ts";
import { rangeBytesMaxOf, responseBytesOf, summaryFormatOf } from "../../../core/delta/requests.ts";
import type { PackedIndex } from "../../../core/index/packed.ts";
import type { DeltaRequest } from "../../../core/wire/messages/message-types.ts";
import { countChangedBlocks } from "../progress/changed-bytes.ts";
import type { UploaderState, UploadSource, OperationOf, Requester } from "../state.ts";
import { locateInSource } from "./block-lookup.ts";
import { sendUploaderResponse, CANT_READ_BLOCK, refuseRequest } from "./send-response.ts";
import { startDiskRequest } from "../effects.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";

export function serveDeltaRequest(state: UploaderState, requester: Requester, message: DeltaRequest): void {
  const source = [...state.sources.values()].find(({ index }) => index?.image === message.image);
  const index = source?.index ?? null;
  const ranges = source === undefined || index === null ? null : locateInFiles(source, index, message);
  if (source === undefined || ranges === null) return refuseRequest(state, requester, CANT_READ_BLOCK);
  const blocks = message.ranges.map(({ block }) => block);
  countChangedBlocks(state, source, requester.conn, blocks);
  const format = summaryFormatOf(message);
  const { root } = source;
  const request: DiskRequest =
    format === null
      ? { kind: "read_sources", root, hashes: new Uint8Array(0), unchecked: true, ...ranges }
      : { kind: "summarise_sources", root, format, ...ranges };
  const bytes = responseBytesOf(message, ranges.lengths);
  startDiskRequest(state, { kind: "delta", ...requester, source, type: message.type, bytes }, request);
}

/** Returns where the source stores the requested ranges, or null if it does not have all of them. */
function locateInFiles(source: UploadSource, index: PackedIndex, message: DeltaRequest): BlockRanges | null {
  const parts = locateRanges(index, message.ranges, rangeBytesMaxOf(message));
  const stored =
    parts === null ? [] : message.ranges.flatMap(({ block }) => locateInSource(source, index, block) ?? []);
  if (parts === null || stored.length < parts.length) return null;
  return {
    files: stored.map(({ file }) => file),
    offsets: stored.map(({ offset }, at) => offset + (message.ranges[at]?.start ?? 0)),
    lengths: parts.map(({ location }) => location.length),
  };
}

export function handleDeltaRead(
  state: UploaderState,
  pending: OperationOf<"delta">,
  result: DiskResult,
): void {
  const value = result.ok ? result.value : null;
  const data = value?.kind === "bytes" ? value.bytes : value?.kind === "sums" ? value.sums : null;
  if (data?.length !== pending.bytes) return refuseRequest(state, pending, CANT_READ_BLOCK);
  sendUploaderResponse(state, pending, { type: pending.type, data }, pending.source);
}
