/**
 * Serves blocks to peers and clients, singly or in batches. A block is served only if an index on this server lists it,
 * and only from that image's tree. A batch request names its image, which may be a retained version, so a client can
 * keep reading a version after it is replaced.
 */
import { getEntry, readable } from "../catalog/catalog.ts";
import { compareVersions } from "../catalog/version.ts";
import { directoryAt } from "../config.ts";
import { findHinted } from "../index/hint.ts";
import { recentBytes } from "../fetch/recent.ts";
import { type Download, hasStored } from "../fetch/state.ts";
import { isKept, keptAt } from "../history/state.ts";
import { type ImageId, type VPath, levelOf } from "../ids.ts";
import { cacheIndex, cachedIndex } from "../index/cache.ts";
import type { PackedIndex } from "../index/packed.ts";
import { bitsOf, placesOf, wholeBlocks } from "../index/some-blocks.ts";
import { pathOf, placeOfBlock } from "../index/view.ts";
import { isStrandedOn } from "../peers/legacy-downloads.ts";
import { answerBytesMax } from "../rpc/links.ts";
import type { DiskResult } from "../storage/request.ts";
import { BLOCK_NOT_FOUND, NO_SUCH_BLOCK, type Request } from "../wire/message.ts";
import { answer, answerError } from "./answers.ts";
import { countMoved } from "../chores/transfer.ts";
import type { Asker, BlockQuestion, IndexWaiter } from "./state.ts";
import { type NodeState, type Waiting, disk } from "../node/state.ts";

export function serveBlocks(
  node: NodeState,
  asker: Asker,
  message: Extract<Request, { type: "GetBlock" | "GetBlocks" }>,
): void {
  if (message.type === "GetBlock" && message.hint === null)
    return answerError(node, asker, "Hint is required for fetching blocks from server");
  const question = questionOf(message);
  if (question === null || levelOf(question.path) < 1) return answerError(node, asker, BLOCK_NOT_FOUND);
  serveFromNext(node, { requester: asker, query: question }, null);
}

function questionOf(message: Extract<Request, { type: "GetBlock" | "GetBlocks" }>): BlockQuestion | null {
  if (message.type === "GetBlocks") {
    const { path, image, blocks } = message;
    return { kind: "many", path, image, blocks };
  }
  const { hash, hint } = message;
  return hint === null ? null : { kind: "one", hash, ...hint };
}

/**
 * Tries each of the path's images after `last` until one has the blocks. An index may first have to be loaded from the
 * disk.
 */
function serveFromNext(node: NodeState, waiter: IndexWaiter, last: ImageId | null): void {
  const { requester: asker, query: question } = waiter;
  const sources = sourcesAt(node, question);
  const from = sources.findLastIndex(({ image }) => image === last) + 1;
  for (const source of sources.slice(from)) {
    const index = source.download?.index ?? cachedIndex(node.serving.indexes, source.image);
    if (index === null) return loadFor(node, source.image, waiter);
    if (serveFrom(node, waiter, index, source)) return;
  }
  // The refusal is definitive only if the path is idle. During a download or commit, the block may be available
  // shortly.
  const { pending: promised, work } = getEntry(node.catalog, question.path);
  const isSure = promised === null && work === "none";
  answerError(node, asker, isSure ? NO_SUCH_BLOCK : BLOCK_NOT_FOUND);
}

/**
 * A local tree that blocks can be read from. `retainedStage` is the stage name of a retained version, and null for other trees.
 */
type Source = { readonly image: ImageId; readonly download: Download | null; readonly retainedStage: string | null };

/**
 * Returns the trees that may hold the requested blocks: the running download's stage, the live version and retained
 * versions.
 */
function sourcesAt(node: NodeState, question: BlockQuestion): readonly Source[] {
  const { path } = question;
  const download = node.downloads.running.get(path);
  const { committed } = getEntry(node.catalog, path);
  // Skip the stage after a failed commit, when its name may refer to either the new or the old tree.
  const isStaged = download !== undefined && download.stored.length > 0 && download.phase.kind !== "resting";
  return [
    ...(isStaged ? [{ image: download.pending.image, download, retainedStage: null }] : []),
    ...(committed === null ? [] : [{ image: committed.image, download: null, retainedStage: null }]),
    ...keptAt(node.history, path).map(({ version: { image }, stage }) => ({
      image,
      download: null,
      retainedStage: stage,
    })),
  ].filter(({ image, retainedStage: kept }) =>
    question.kind === "one" ? kept === null || releasesPeer(node, path, image) : question.image === image,
  );
}

/**
 * Returns true if a 0.6.12 peer that is stuck downloading a retained version may finish it. We must have a newer
 * version to push afterwards, or the peer would keep serving a version that our `check` hook rejected.
 */
function releasesPeer(node: NodeState, path: VPath, image: ImageId): boolean {
  if (!isStrandedOn(node, path, image)) return false;
  const { committed } = getEntry(node.catalog, path);
  const retained = keptAt(node.history, path).find(({ version }) => version.image === image);
  return committed !== null && retained !== undefined && compareVersions(committed, retained.version) > 0;
}

function loadFor(node: NodeState, image: ImageId, waiter: IndexWaiter): void {
  const waiters = node.serving.indexWaiters.get(image);
  if (waiters !== undefined) {
    waiters.push(waiter);
    return;
  }
  node.serving.indexWaiters.set(image, [waiter]);
  disk(node, { kind: "serve_load", image }, { kind: "load_index", image });
}

export function indexLoaded(node: NodeState, image: ImageId, index: PackedIndex | null): void {
  const waiters = node.serving.indexWaiters.get(image) ?? [];
  node.serving.indexWaiters.delete(image);
  if (index !== null) cacheIndex(node.serving.indexes, index);
  for (const waiter of waiters) {
    const isServed =
      index !== null &&
      sourcesAt(node, waiter.query).some(
        (each) => each.image === image && serveFrom(node, waiter, index, each),
      );
    if (!isServed) serveFromNext(node, waiter, image);
  }
}

/** Serves the requested blocks from one tree. Returns false if its index lists none of them, or none is stored yet. */
function serveFrom(
  node: NodeState,
  { requester: asker, query: question }: IndexWaiter,
  index: PackedIndex,
  { download, retainedStage: kept }: Source,
): boolean {
  const { path } = question;
  const directory = directoryAt(node.config, path);
  const isAtName = download === null && kept === null;
  if (directory === undefined || (isAtName && readable(getEntry(node.catalog, path)) !== index.image))
    return false;
  const asked = numbersIn(index, question);
  const isHere = (block: number): boolean =>
    block < index.blockCount && (download === null || hasStored(download, block));
  const given: number[] = [];
  const parts: { readonly location: ReturnType<typeof placeOfBlock> }[] = [];
  const bytesMax = answerBytesMax(node.connections, asker.conn);
  let bytes = 0;
  for (const [at, block] of asked.entries()) {
    if (!isHere(block)) continue;
    const place = placeOfBlock(index, block);
    if (parts.length > 0 && bytes + place.length > bytesMax) break;
    bytes += place.length;
    given.push(at);
    parts.push({ location: place });
  }
  const [first] = parts;
  if (first === undefined) return false;
  const blocks = given.map((at) => asked[at] ?? 0);
  const data = download === null ? null : recentBytes(node.downloads.recent, index, blocks);
  if (data !== null) {
    answerBlocks(node, asker, question.kind === "one" ? null : given, data);
    return true;
  }
  const place = { path, root: directory.root };
  // A read issued during a commit runs after it, when the stage name already refers to the replaced tree. So read the
  // live path.
  const staged = download !== null && download.phase.kind !== "committing";
  const stage = staged ? download.pending.stage : kept;
  const places = placesOf(index, parts);
  const waiting = { requester: asker, lengths: places.lengths, path, image: index.image, stage } as const;
  if (question.kind === "one") {
    const { entry, offset, length } = first.location;
    const file = pathOf(index, entry);
    disk(
      node,
      { kind: "serve_blocks", ...waiting, given: null },
      { kind: "read_block", place, stage, file, offset, length },
    );
  } else {
    disk(node, { kind: "serve_blocks", ...waiting, given }, { kind: "read_blocks", place, stage, ...places });
  }
  return true;
}

function numbersIn(index: PackedIndex, question: BlockQuestion): readonly number[] {
  if (question.kind === "many") return question.blocks;
  const block = findHinted(index, question.file, question.offset, question.hash);
  return block === null ? [] : [block];
}

/** Responds with the blocks read from the disk, up to the first that could not be read. */
export function blocksRead(
  node: NodeState,
  waiting: Extract<Waiting, { kind: "serve_blocks" }>,
  result: DiskResult,
): void {
  const { requester: asker, lengths, given } = waiting;
  const data = result.ok && result.value.kind === "bytes" ? result.value.bytes : null;
  const count = data === null ? 0 : wholeBlocks(lengths, data.length);
  if (data === null || count === 0 || !isReadOf(node, waiting))
    return answerError(node, asker, result.ok ? BLOCK_NOT_FOUND : result.code);
  answerBlocks(node, asker, given?.slice(0, count) ?? null, data);
}

/**
 * Sends blocks to the requester. `given` holds their positions in the request, and is null for a single-block request.
 */
function answerBlocks(
  node: NodeState,
  asker: Asker,
  given: readonly number[] | null,
  data: Uint8Array,
): void {
  countMoved(node.gc, { served: { bytes: data.length, blocks: given?.length ?? 1 } });
  if (given === null) return answer(node, asker, { type: "GetBlock", data });
  answer(node, asker, { type: "GetBlocks", given: bitsOf(given), data });
}

/**
 * Returns true if a read returned data from the intended image. A path's renames and reads run in the order in which
 * they were issued, so a read of a stage ran before that stage's commit, and a read of the live path ran before the
 * next commit. After a failed commit, a read of the live path may have come from either tree.
 */
export function isReadOf(
  node: NodeState,
  { path, image, stage }: { readonly path: VPath; readonly image: ImageId; readonly stage: string | null },
): boolean {
  if (stage !== null)
    return node.downloads.running.get(path)?.pending.stage === stage || isKept(node.history, path, stage);
  const { committed, work } = getEntry(node.catalog, path);
  return committed?.image === image && work !== "unsure";
}
