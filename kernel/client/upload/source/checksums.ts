/**
 * Serves weak checksums of a source's blocks, which servers use to find data that has moved within a file. They are
 * computed on the first request and then cached.
 */
import { firstBlockOf, locateBlock, sizeOf } from "../../../core/index/accessors.ts";
import { CHECKSUMS_PER_RESPONSE } from "../../../core/wire/limits.ts";
import type { Request } from "../../../core/wire/messages/message-types.ts";
import { locateInSource } from "./block-lookup.ts";
import type { UploaderState, OperationOf, Requester } from "../state.ts";
import { sendPlainResponse, startDiskRequest } from "../effects.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";

/** Maximum number of cached responses, each of up to 64 KiB. */
const CACHED_RESPONSES_MAX = 256;

export function serveChecksums(
  state: UploaderState,
  requester: Requester,
  { image, block }: Extract<Request, { type: "GetSums" }>,
): void {
  const reply = (data: Uint8Array | null): void =>
    sendPlainResponse(state, requester, { type: "GetSums", data, isComing: false });
  // A source that holds only the changed files stores them under their paths in the image. We cannot compute checksums
  // for the unchanged files, which it does not have.
  const source = [...state.sources.values()].find(({ index }) => index?.image === image);
  const index = source?.index ?? null;
  if (source === undefined || index === null || block >= index.blockCount) return reply(null);
  const cached = source.sums.get(block);
  if (cached !== undefined) return reply(cached);
  for (const pending of state.waiting.values())
    if (pending.kind === "sums" && pending.source === source && pending.block === block)
      return void pending.requesters.push(requester);
  const { entry, offset } = locateBlock(index, block);
  const length = Math.min(CHECKSUMS_PER_RESPONSE * index.blockBytes, sizeOf(index, entry) - offset);
  if ((block - firstBlockOf(index, entry)) % CHECKSUMS_PER_RESPONSE !== 0)
    return sendPlainResponse(state, requester, { type: "Error", text: "no range begins there" });
  const location = locateInSource(source, index, block, Math.ceil(length / index.blockBytes));
  if (location === null) return reply(null);
  const request = { kind: "sum_source", root: source.root, ...location } as const;
  startDiskRequest(state, { kind: "sums", source, block, requesters: [requester] }, request);
}

export function handleChecksumsRead(
  state: UploaderState,
  { source, block, requesters }: OperationOf<"sums">,
  result: DiskResult,
): void {
  const data = result.ok && result.value.kind === "sums" ? result.value.sums : null;
  if (data !== null && source.sums.size < CACHED_RESPONSES_MAX) source.sums.set(block, data);
  for (const each of requesters) sendPlainResponse(state, each, { type: "GetSums", data, isComing: false });
}
