/**
 * Serves weak checksums of a source's blocks, which servers use to find data that has moved within a file. They are
 * computed on the first request and then cached.
 */
import type { ConnId } from "../../../core/model/ids.ts";
import { firstBlockOf, locateBlock, sizeOf } from "../../../core/index/accessors.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { sendRpcMessage } from "../../../rpc/connections.ts";
import type { DiskResult } from "../../../storage/disk-requests.ts";
import { CHECKSUMS_PER_RESPONSE } from "../../../core/wire/limits.ts";
import type { Request, Response } from "../../../core/wire/messages/message-types.ts";
import { locateInSource } from "./block-lookup.ts";
import type { UploaderState, UploaderOperation } from "../state.ts";

/** Maximum number of cached responses, each of up to 64 KiB. */
const CACHED_RESPONSES_MAX = 256;

export function serveChecksums(
  state: UploaderState,
  conn: ConnId,
  id: number,
  { image, block }: Extract<Request, { type: "GetSums" }>,
): void {
  const reply = (response: Response): void =>
    void sendRpcMessage(state.links, conn, { kind: "response", id, response }, state.effects);
  // A source that holds only the changed files stores them under their paths in the image. We cannot compute checksums
  // for the unchanged files, which it does not have.
  const source = [...state.sources.values()].find(({ index }) => index?.image === image);
  const index = source?.index ?? null;
  if (source === undefined || index === null || block >= index.blockCount)
    return reply({ type: "GetSums", data: null, isComing: false });
  const cached = source.sums.get(block);
  if (cached !== undefined) return reply({ type: "GetSums", data: cached, isComing: false });
  for (const pending of state.waiting.values())
    if (pending.kind === "sums" && pending.source === source && pending.block === block)
      return void pending.requesters.push({ conn, id });
  const { entry, offset } = locateBlock(index, block);
  const length = Math.min(CHECKSUMS_PER_RESPONSE * index.blockBytes, sizeOf(index, entry) - offset);
  if ((block - firstBlockOf(index, entry)) % CHECKSUMS_PER_RESPONSE !== 0)
    return reply({ type: "Error", text: "no range begins there" });
  const location = locateInSource(source, index, block, Math.ceil(length / index.blockBytes));
  if (location === null) return reply({ type: "GetSums", data: null, isComing: false });
  state.effects.push({
    kind: "disk",
    op: registerOperation(state, { kind: "sums", source, block, requesters: [{ conn, id }] }),
    request: { kind: "sum_source", root: source.root, ...location },
  });
}

export function handleChecksumsRead(
  state: UploaderState,
  { source, block, requesters }: Extract<UploaderOperation, { kind: "sums" }>,
  result: DiskResult,
): void {
  const data = result.ok && result.value.kind === "sums" ? result.value.sums : null;
  if (data !== null && source.sums.size < CACHED_RESPONSES_MAX) source.sums.set(block, data);
  const response: Response = { type: "GetSums", data, isComing: false };
  for (const { conn, id } of requesters)
    sendRpcMessage(state.links, conn, { kind: "response", id, response }, state.effects);
}
