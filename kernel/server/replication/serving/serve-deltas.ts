/**
 * Serves the requests of the `block-deltas` feature: the anchors, checksums or literal bytes of block ranges.
 * `serve-blocks.ts` chooses the tree to read from. A request is served completely or not at all.
 *
 * Also serves the recipes of the `delta-recipes` feature, which are kept in memory.
 */
import { type Download, hasStored } from "../../../block-scheduling/download-state.ts";
import { locateRanges } from "../../../core/delta/ranges.ts";
import { encodeRecipes } from "../../../core/delta/recipes.ts";
import { rangeBytesMaxOf, responseBytesOf, summaryFormatOf } from "../../../core/delta/requests.ts";
import { blockLocationArrays } from "../../../core/index/blocks/block-batch.ts";
import type { PackedIndex } from "../../../core/index/packed.ts";
import {
  BLOCK_NOT_FOUND,
  type DeltaRequest,
  type Request,
} from "../../../core/wire/messages/message-types.ts";
import type { DiskRequest, ImageLocation } from "../../../storage/disk-requests.ts";
import { countTransfer } from "../../maintenance/gc/transfer-counters.ts";
import { type NodeState, type PendingOperation, requestDisk } from "../../state/node-state.ts";
import type { Requester } from "../../state/replication/serving.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { sendErrorResponse, sendResponse } from "./send-response.ts";

/** A tree of the requested image. `download` is set if the tree is incomplete, and `stage` is null for the live tree. */
type ServedTree = {
  readonly index: PackedIndex;
  readonly download: Download | null;
  readonly place: ImageLocation;
  readonly stage: string | null;
};

/** Starts reading the requested ranges. Returns false if the tree does not have all of them. */
export function readDeltaRanges(
  node: NodeState,
  requester: Requester,
  message: DeltaRequest,
  { index, download, place, stage }: ServedTree,
): boolean {
  const parts = locateRanges(index, message.ranges, rangeBytesMaxOf(message));
  if (parts === null) return false;
  if (download !== null && !message.ranges.every(({ block }) => hasStored(download, block))) return false;
  const ranges = blockLocationArrays(index, parts);
  const format = summaryFormatOf(message);
  const request: DiskRequest =
    format === null
      ? { kind: "read_blocks", place, stage, ...ranges }
      : { kind: "summarise_blocks", place, stage, format, ...ranges };
  const { type, path, image } = message;
  const bytes = responseBytesOf(message, ranges.lengths);
  requestDisk(node, { kind: "serve_delta", requester, type, bytes, path, image, stage }, request);
  return true;
}

/** @param isFromImage  false if the tree may have been replaced before it was read */
export function handleDeltaRead(
  node: NodeState,
  { requester, type, bytes }: Extract<PendingOperation, { kind: "serve_delta" }>,
  result: DiskResult,
  isFromImage: boolean,
): void {
  const value = result.ok ? result.value : null;
  const data = value?.kind === "bytes" ? value.bytes : value?.kind === "sums" ? value.sums : null;
  if (data?.length !== bytes || !isFromImage) return sendErrorResponse(node, requester, BLOCK_NOT_FOUND);
  if (type === "GetPieces") countTransfer(node.gc, { served: { bytes, blocks: 0 } });
  sendResponse(node, requester, { type, data });
}

/** Responds with the recipes that this server has used. The response is empty if it had another old version. */
export function serveRecipes(
  node: NodeState,
  requester: Requester,
  { type, path, image, base, blocks }: Extract<Request, { type: "GetRecipes" }>,
): void {
  const download = node.downloads.running.get(path);
  const table = download?.pending.image === image ? download.recipes : node.downloads.recipes.get(image);
  sendResponse(node, requester, {
    type,
    data: table?.base === base ? encodeRecipes(table, blocks) : new Uint8Array(0),
  });
}
