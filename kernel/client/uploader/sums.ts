/**
 * Serves weak checksums of a source's blocks, which servers use to find data that has moved within a file. They are
 * computed on the first request and then cached.
 */
import type { Effect } from "../../effect.ts";
import type { ConnId } from "../../ids.ts";
import { firstBlockOf, placeOfBlock, sizeOf } from "../../index/view.ts";
import { operation } from "../../operations.ts";
import { send } from "../../rpc/links.ts";
import type { DiskResult } from "../../storage/request.ts";
import { SUMS_BLOCKS } from "../../wire/limits.ts";
import type { Request, Response } from "../../wire/message.ts";
import { placeInSource } from "./own-blocks.ts";
import type { UploaderState, Waiting } from "./state.ts";

/** Maximum number of cached responses, each of up to 64 KiB. */
const KEPT_MAX = 256;

export function serveSums(
  state: UploaderState,
  conn: ConnId,
  id: number,
  { image, block }: Extract<Request, { type: "GetSums" }>,
  out: Effect[],
): void {
  const reply = (response: Response): void =>
    void send(state.links, conn, { kind: "response", id, response }, out);
  // An overlay source uses the same paths as the image. A file that comes from the base tree has no checksums.
  const source = [...state.sources.values()].find(({ index }) => index?.image === image);
  const index = source?.index ?? null;
  if (source === undefined || index === null || block >= index.blockCount)
    return reply({ type: "GetSums", data: null, isComing: false });
  const known = source.sums.get(block);
  if (known !== undefined) return reply({ type: "GetSums", data: known, isComing: false });
  for (const waiting of state.waiting.values())
    if (waiting.kind === "sums" && waiting.source === source && waiting.block === block)
      return void waiting.requesters.push({ conn, id });
  const { entry, offset } = placeOfBlock(index, block);
  const length = Math.min(SUMS_BLOCKS * index.blockBytes, sizeOf(index, entry) - offset);
  if ((block - firstBlockOf(index, entry)) % SUMS_BLOCKS !== 0)
    return reply({ type: "Error", text: "no range begins there" });
  const place = placeInSource(source, index, block, Math.ceil(length / index.blockBytes));
  if (place === null) return reply({ type: "GetSums", data: null, isComing: false });
  out.push({
    kind: "disk",
    op: operation(state, { kind: "sums", source, block, requesters: [{ conn, id }] }),
    request: { kind: "sum_source", root: source.root, ...place },
  });
}

export function sumsRead(
  state: UploaderState,
  { source, block, requesters: askers }: Extract<Waiting, { kind: "sums" }>,
  result: DiskResult,
  out: Effect[],
): void {
  const data = result.ok && result.value.kind === "sums" ? result.value.sums : null;
  if (data !== null && source.sums.size < KEPT_MAX) source.sums.set(block, data);
  const response: Response = { type: "GetSums", data, isComing: false };
  for (const { conn, id } of askers) send(state.links, conn, { kind: "response", id, response }, out);
}
