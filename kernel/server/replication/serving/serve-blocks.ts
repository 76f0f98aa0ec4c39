/**
 * Serves blocks to peers and clients, singly or in batches. A block is served only if an index on this server lists it,
 * and only from that image's tree. A batch request names its image, which may be a retained version, so a client can
 * keep reading a version after it is replaced.
 */
import { getEntry } from "../../../reconciliation/catalog.ts";
import { compareVersions } from "../../../reconciliation/version.ts";
import { directoryAt } from "../../../boundary/config.ts";
import { findHintedBlock } from "../../../core/index/blocks/location-hint.ts";
import { readCachedBlocks } from "../../../block-scheduling/blocks/block-cache.ts";
import { type Download, hasStored } from "../../../block-scheduling/download-state.ts";
import { noteFailedRead } from "../../maintenance/scrub/scrub-scheduler.ts";
import { imageFor } from "../../state/path-state.ts";
import { isRetainedStage, retainedAt } from "../../state/releases/history.ts";
import { type ImageId, type VPath, levelOf } from "../../../core/model/ids.ts";
import { cacheIndex, cachedIndex } from "../../../core/index/cache.ts";
import type { PackedIndex } from "../../../core/index/packed.ts";
import { bitmapOf, blockLocationArrays, countWholeBlocks } from "../../../core/index/blocks/block-batch.ts";
import { pathOf, locateBlock } from "../../../core/index/accessors.ts";
import { isLegacyPeerStuckOn } from "../../cluster/membership/legacy-downloads.ts";
import { findCompressed } from "../../../rpc/compressed-cache.ts";
import { NO_BYTES, sendLevelOf } from "../../../rpc/compression.ts";
import { responseBytesMaxOf } from "../../../rpc/connections.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";
import {
  BLOCK_NOT_FOUND,
  type DeltaRequest,
  NO_SUCH_BLOCK,
  type Request,
} from "../../../core/wire/messages/message-types.ts";
import { sendResponse, sendErrorResponse, transmitResponse } from "./send-response.ts";
import { readDeltaRanges } from "./serve-deltas.ts";
import { countTransfer } from "../../maintenance/gc/transfer-counters.ts";
import type { Requester, BlockQuery, ImageBlocks, IndexWaiter } from "../../state/replication/serving.ts";
import { type NodeState, type PendingOperation, requestDisk } from "../../state/node-state.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";

type BlockRequest = DeltaRequest | Extract<Request, { type: "GetBlock" | "GetBlocks" }>;

export function serveBlocks(node: NodeState, requester: Requester, message: BlockRequest): void {
  const query = blockQueryOf(message);
  if (query === null)
    return sendErrorResponse(node, requester, "Hint is required for fetching blocks from server");
  if (levelOf(query.path) < 1) return sendErrorResponse(node, requester, BLOCK_NOT_FOUND);
  serveFromNext(node, { requester, query }, null);
}

function blockQueryOf(message: BlockRequest): BlockQuery | null {
  if (message.type === "GetBlock")
    return message.hint && { kind: "one", hash: message.hash, ...message.hint };
  if (message.type !== "GetBlocks") return { kind: "ranges", ...message };
  return { kind: "many", path: message.path, image: message.image, blocks: message.blocks };
}

/**
 * Tries each of the path's images after `last` until one has the blocks. An index may first have to be loaded from the
 * disk.
 */
function serveFromNext(node: NodeState, waiter: IndexWaiter, last: ImageId | null): void {
  const { requester, query } = waiter;
  const sources = localTreesFor(node, query);
  const from = sources.findLastIndex(({ image }) => image === last) + 1;
  for (const source of sources.slice(from)) {
    const index = source.download?.index ?? cachedIndex(node.serving.indexes, source.image);
    if (index === null) return loadIndexFor(node, source.image, waiter);
    if (serveFrom(node, waiter, index, source)) return;
  }
  // Tell the requester that the block is definitely unavailable only if the path is idle. During a download or commit,
  // the block may be available shortly.
  const { pending, work } = getEntry(node.catalog, query.path);
  const isDefinitive = pending === null && work === "none";
  sendErrorResponse(node, requester, isDefinitive ? NO_SUCH_BLOCK : BLOCK_NOT_FOUND);
}

/**
 * A local tree that blocks can be read from. `retainedStage` is the stage name of a retained version, and null for other trees.
 */
type LocalTree = {
  readonly image: ImageId;
  readonly download: Download | null;
  readonly retainedStage: string | null;
};

/**
 * Returns the trees that may hold the requested blocks: the running download's stage, the live version and retained
 * versions.
 */
function localTreesFor(node: NodeState, question: BlockQuery): readonly LocalTree[] {
  const { path } = question;
  const download = node.downloads.running.get(path);
  const { committed } = getEntry(node.catalog, path);
  // Do not serve blocks from the stage after a failed commit, because the stage's name may then refer to either the new
  // or the old tree.
  const isStaged = download !== undefined && download.stored.length > 0 && download.phase.kind !== "resting";
  return [
    ...(isStaged ? [{ image: download.pending.image, download, retainedStage: null }] : []),
    ...(committed === null ? [] : [{ image: committed.image, download: null, retainedStage: null }]),
    ...retainedAt(node.history, path).map(({ version: { image }, stage }) => ({
      image,
      download: null,
      retainedStage: stage,
    })),
  ].filter(({ image, retainedStage }) =>
    question.kind === "one"
      ? retainedStage === null || mayFinishStrandedPeer(node, path, image)
      : question.image === image,
  );
}

/**
 * Returns true if a 0.6.12 peer that is stuck downloading a retained version may finish it. We must have a newer
 * version to push afterwards, or the peer would keep serving a version that our `check` hook rejected.
 */
function mayFinishStrandedPeer(node: NodeState, path: VPath, image: ImageId): boolean {
  if (!isLegacyPeerStuckOn(node, path, image)) return false;
  const { committed } = getEntry(node.catalog, path);
  const retained = retainedAt(node.history, path).find(({ version }) => version.image === image);
  return committed !== null && retained !== undefined && compareVersions(committed, retained.version) > 0;
}

function loadIndexFor(node: NodeState, image: ImageId, waiter: IndexWaiter): void {
  const waiters = node.serving.indexWaiters.get(image);
  if (waiters !== undefined) {
    waiters.push(waiter);
    return;
  }
  node.serving.indexWaiters.set(image, [waiter]);
  requestDisk(node, { kind: "serve_load", image }, { kind: "load_index", image });
}

export function handleIndexLoaded(node: NodeState, image: ImageId, index: PackedIndex | null): void {
  const waiters = node.serving.indexWaiters.get(image) ?? [];
  node.serving.indexWaiters.delete(image);
  if (index !== null) cacheIndex(node.serving.indexes, index);
  for (const waiter of waiters) {
    const isServed =
      index !== null &&
      localTreesFor(node, waiter.query).some(
        (each) => each.image === image && serveFrom(node, waiter, index, each),
      );
    if (!isServed) serveFromNext(node, waiter, image);
  }
}

/** Serves the requested blocks from one tree. Returns false if its index lists none of them, or none is stored yet. */
function serveFrom(
  node: NodeState,
  { requester, query }: IndexWaiter,
  index: PackedIndex,
  { download, retainedStage }: LocalTree,
): boolean {
  const { path } = query;
  const directory = directoryAt(node.config, path);
  const isLive = download === null && retainedStage === null;
  if (directory === undefined || (isLive && imageFor(node, path, "serve") !== index.image)) return false;
  const place = { path, root: directory.root };
  // During a commit, read from the live path instead of the stage. The read runs after the commit, when the stage's
  // name already refers to the replaced tree.
  const staged = download !== null && download.phase.kind !== "committing";
  const stage = staged ? download.pending.stage : retainedStage;
  if (query.kind === "ranges")
    return readDeltaRanges(node, requester, query, { index, download, place, stage });
  const requested = requestedBlockNumbers(index, query);
  const isAvailable = (block: number): boolean =>
    block < index.blockCount && (download === null || hasStored(download, block));
  const given: number[] = [];
  const parts: { readonly location: ReturnType<typeof locateBlock> }[] = [];
  const bytesMax = Math.max(index.blockBytes, responseBytesMaxOf(node.connections, requester.conn));
  let bytes = 0;
  for (const [at, block] of requested.entries()) {
    if (!isAvailable(block)) continue;
    const location = locateBlock(index, block);
    if (parts.length > 0 && bytes + location.length > bytesMax) break;
    bytes += location.length;
    given.push(at);
    parts.push({ location });
  }
  const [first] = parts;
  if (first === undefined) return false;
  const blocks = given.map((at) => requested[at] ?? 0);
  const contents = { image: index.image, blocks };
  if (query.kind === "many" && forwardCompressed(node, requester, contents, given)) return true;
  const data = download === null ? null : readCachedBlocks(node.downloads.recent, index, blocks);
  const positions = query.kind === "one" ? null : given;
  if (data !== null) {
    respondWithBlocks(node, requester, contents, positions, data);
    return true;
  }
  const ranges = blockLocationArrays(index, parts);
  const { entry, offset, length } = first.location;
  const request: DiskRequest =
    query.kind === "one"
      ? { kind: "read_block", place, stage, file: pathOf(index, entry), offset, length }
      : { kind: "read_blocks", place, stage, ...ranges };
  const read = { requester, lengths: ranges.lengths, path, ...contents, stage, given: positions };
  requestDisk(node, { kind: "serve_blocks", ...read }, request);
  return true;
}

/** Responds with a cached stream of exactly these blocks. Returns false if there is none. */
function forwardCompressed(
  node: NodeState,
  requester: Requester,
  { image, blocks }: ImageBlocks,
  given: readonly number[],
): boolean {
  const level = sendLevelOf(node.connections, requester.conn, node.config.settings.uploadRate);
  const compressed = findCompressed(node.downloads.compressed, image, blocks, level);
  if (compressed === null) return false;
  countTransfer(node.gc, { served: { bytes: compressed.length, blocks: blocks.length } });
  transmitResponse(
    node,
    requester,
    { type: "GetBlocks", given: bitmapOf(given), data: NO_BYTES },
    compressed,
  );
  return true;
}

function requestedBlockNumbers(
  index: PackedIndex,
  question: Exclude<BlockQuery, { kind: "ranges" }>,
): readonly number[] {
  if (question.kind === "many") return question.blocks;
  const block = findHintedBlock(index, question.file, question.offset, question.hash);
  return block === null ? [] : [block];
}

/** Responds with the blocks read from the disk, up to the first that could not be read. */
export function handleBlocksRead(
  node: NodeState,
  waiting: Extract<PendingOperation, { kind: "serve_blocks" }>,
  result: DiskResult,
): void {
  const { requester, image, blocks, lengths, given } = waiting;
  const data = result.ok && result.value.kind === "bytes" ? result.value.bytes : null;
  const count = data === null ? 0 : countWholeBlocks(lengths, data.length);
  if (count < blocks.length && waiting.stage === null) noteFailedRead(node, waiting.path, image);
  if (data === null || count === 0 || !isReadFromImage(node, waiting))
    return sendErrorResponse(node, requester, result.ok ? BLOCK_NOT_FOUND : result.code);
  const contents = { image, blocks: blocks.slice(0, count) };
  respondWithBlocks(node, requester, contents, given?.slice(0, count) ?? null, data);
}

/**
 * Sends blocks to the requester. `given` holds their positions in the request, and is null for a single-block request.
 */
function respondWithBlocks(
  node: NodeState,
  requester: Requester,
  contents: ImageBlocks,
  given: readonly number[] | null,
  data: Uint8Array,
): void {
  countTransfer(node.gc, { served: { bytes: data.length, blocks: given?.length ?? 1 } });
  if (given === null) return sendResponse(node, requester, { type: "GetBlock", data });
  // Only the requests of peers recur, and a client must not evict their entries.
  const isPeer = node.serving.credit.accounts.get(requester.conn)?.isPeer === true;
  sendResponse(
    node,
    requester,
    { type: "GetBlocks", given: bitmapOf(given), data },
    isPeer ? contents : null,
  );
}

/**
 * Returns true if a read returned data from the intended image. A path's renames and reads run in the order in which
 * they were issued, so a read of a stage ran before that stage's commit, and a read of the live path ran before the
 * next commit. After a failed commit, a read of the live path may have come from either tree.
 */
export function isReadFromImage(
  node: NodeState,
  { path, image, stage }: { readonly path: VPath; readonly image: ImageId; readonly stage: string | null },
): boolean {
  if (stage !== null)
    return (
      node.downloads.running.get(path)?.pending.stage === stage || isRetainedStage(node.history, path, stage)
    );
  const { committed, work } = getEntry(node.catalog, path);
  return committed?.image === image && work !== "unsure";
}
