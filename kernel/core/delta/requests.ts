/** The sizes and formats that a request of the `block-deltas` feature implies, for clients and servers alike. */
import { BLOCKS_RESPONSE_BYTES_MAX } from "../wire/limits.ts";
import type { DeltaRequest } from "../wire/messages/message-types.ts";
import { SUMMARISED_BYTES_MAX } from "./ranges.ts";
import { summaryBytesOf, type SummaryFormat } from "./summaries.ts";

/** Returns the format of the requested summary, or null if the request is for literal bytes. */
export function summaryFormatOf(request: DeltaRequest): SummaryFormat | null {
  if (request.type === "GetPieces") return null;
  return { kind: request.type === "GetAnchors" ? "anchors" : "checksums", size: request.size };
}

/** Returns the maximum total size of the request's ranges. */
export function rangeBytesMaxOf({ type }: DeltaRequest): number {
  return type === "GetPieces" ? BLOCKS_RESPONSE_BYTES_MAX : SUMMARISED_BYTES_MAX;
}

/** Returns the size of the response's `data`, given the lengths of the request's ranges. */
export function responseBytesOf(request: DeltaRequest, lengths: readonly number[]): number {
  const format = summaryFormatOf(request);
  return format === null ? lengths.reduce((sum, length) => sum + length, 0) : summaryBytesOf(format, lengths);
}
