/**
 * Serves the requests of the `block-deltas` feature from an upload source: anchors, checksums and literal bytes.
 *
 * The bytes are not verified here. If the source has changed, the server's rebuilt block has the wrong hash, and the
 * server requests the whole block, which reveals the change.
 */
import { registerOperation } from "../../../boundary/pending-operations.ts";
import type { BlockRanges, DiskRequest, DiskResult } from "../../../storage/disk-requests.ts";
import { locateRanges } from "../../../core/delta/ranges.ts";
import { rangeBytesMaxOf, responseBytesOf, summaryFormatOf } from "../../../core/delta/requests.ts";
import type { PackedIndex } from "../../../core/index/packed.ts";
import type { ConnId } from "../../../core/model/ids.ts";
import type { DeltaRequest, Response } from "../../../core/wire/messages/message-types.ts";
import { countChangedBlocks } from "../progress/changed-bytes.ts";
import type { UploaderOperation, UploaderState, UploadSource } from "../state.ts";
import { locateInSource } from "./block-lookup.ts";
import { sendUploaderResponse, transfersServedBy } from "./send-response.ts";

const UNREADABLE: Response = { type: "Error", text: "CantReadBlock" };

export function serveDeltaRequest(
  state: UploaderState,
  conn: ConnId,
  id: number,
  message: DeltaRequest,
): void {
  const source = [...state.sources.values()].find(({ index }) => index?.image === message.image);
  const index = source?.index ?? null;
  const ranges = source === undefined || index === null ? null : locateInFiles(source, index, message);
  if (source === undefined || ranges === null) return sendUploaderResponse(state, conn, id, UNREADABLE);
  countChangedBlocks(
    state,
    source,
    conn,
    message.ranges.map(({ block }) => block),
  );
  const format = summaryFormatOf(message);
  const { root } = source;
  const request: DiskRequest =
    format === null
      ? { kind: "read_sources", root, hashes: new Uint8Array(0), unchecked: true, ...ranges }
      : { kind: "summarise_sources", root, format, ...ranges };
  const bytes = responseBytesOf(message, ranges.lengths);
  const op = registerOperation(state, {
    kind: "delta",
    conn,
    request: id,
    source,
    type: message.type,
    bytes,
  });
  state.effects.push({ kind: "disk", op, request });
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
  { conn, request, source, type, bytes }: Extract<UploaderOperation, { kind: "delta" }>,
  result: DiskResult,
): void {
  const value = result.ok ? result.value : null;
  const data = value?.kind === "bytes" ? value.bytes : value?.kind === "sums" ? value.sums : null;
  if (data?.length !== bytes) return sendUploaderResponse(state, conn, request, UNREADABLE);
  sendUploaderResponse(state, conn, request, { type, data }, source);
  for (const transfer of transfersServedBy(state, source, conn)) transfer.servedBytes += bytes;
}
