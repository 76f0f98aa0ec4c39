/**
 * Computes the tree of a mounted directory with its local changes applied, including the hashes of all blocks.
 *
 * Hashes of unchanged blocks are copied from the version's index, so only changed blocks are read. A partly modified
 * block is first completed with data from the version.
 */
import { type FileHandle, open } from "node:fs/promises";
import { relative } from "node:path";
import { assert } from "../../../kernel/core/base/assert.ts";
import {
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
  type IndexBody,
} from "../../../kernel/core/index/builder.ts";
import { firstBlockOf, hashesOf, pathOf, sizeOf } from "../../../kernel/core/index/accessors.ts";
import { byteString, type ByteString } from "../../../kernel/core/base/text.ts";
import { createBlake2b } from "../../crypto/primitives/blake2b.ts";
import type { Draft, DraftEntry, DataRange } from "./draft.ts";
import type { VersionReader } from "../../client/blocks/version-reader.ts";
import { overlappingRanges, totalRangeBytes } from "../tree/byte-ranges.ts";
import { blockLimitOf } from "../../../kernel/core/index/block-size.ts";

/** A run of consecutive blocks of a changed file that are also stored consecutively in one local data file. */
export type LocalBlockRange = {
  readonly path: ByteString;
  /** Number of the first block, counted from the start of the file in the tree. */
  readonly block: number;
  readonly count: number;
  /** Path of the data file within the changes directory, with a leading slash. */
  readonly file: ByteString;
  readonly offset: number;
};
export type ChangedTree = {
  readonly tree: IndexBody;
  readonly localRanges: readonly LocalBlockRange[];
  /** Renamed files. Their unchanged blocks come from `base`, the original file in the mounted version. */
  readonly moved: readonly { readonly path: ByteString; readonly base: number }[];
};

export type ChangedTreeOptions = {
  /** The directory that stores the mount's local changes. */
  readonly changes: string;
  /**
   * Scratch file for completing partly modified blocks. If null, those blocks are not hashed, so they compare as
   * changed.
   */
  readonly completed: string | null;
  /** Called with the number of local bytes hashed so far. */
  readonly onProgress: (bytes: number, bytesTotal: number) => void;
};

type ReadableVersion = Pick<VersionReader, "index" | "read">;
type FileEntry = Extract<DraftEntry, { kind: "file" }>;
type ChangedFile = { readonly entry: FileEntry; readonly first: number };
/** A partly modified block. It must be assembled from local data and the mounted version before it can be hashed. */
type PartialBlock = { readonly changed: ChangedFile; readonly block: number };

const BLOCKS_AT_ONCE = 32;

/**
 * Builds and hashes the changed tree. Rejects with an `ErrnoError` if the version cannot be read, and with a Node error
 * if a local file cannot.
 */
export async function computeChangedTree(
  version: ReadableVersion,
  draft: Draft,
  options: ChangedTreeOptions,
): Promise<ChangedTree> {
  const { index } = version;
  const builder = createBuilder(index.hashName, index.blockBytes);
  const files: ChangedFile[] = [];
  const moved: ChangedTree["moved"][number][] = [];
  for (const entry of draft.entries) {
    if (entry.kind === "directory") {
      addDirectory(builder, entry.path);
      continue;
    }
    const name = entry.path.slice(entry.path.lastIndexOf("/") + 1) as ByteString;
    if (entry.kind === "link") {
      addLink(builder, name, entry.target);
      continue;
    }
    const first = addFile(builder, name, entry.executable, entry.size);
    const { base } = entry;
    if (base !== null) {
      const hashes = hashesOf(index, base.entry);
      builder.hashes.set(hashes.subarray(0, (builder.blockCount - first) * 32), first * 32);
      if (pathOf(index, base.entry) !== entry.path) moved.push({ path: entry.path, base: base.entry });
    }
    const isSameSize = base !== null && base.size === entry.size && sizeOf(index, base.entry) === entry.size;
    if (entry.local !== null || !isSameSize) files.push({ entry, first });
  }
  const tree = build(builder);
  return { tree, localRanges: await digestChanged(version, tree, files, options), moved };
}

async function digestChanged(
  version: ReadableVersion,
  tree: IndexBody,
  files: readonly ChangedFile[],
  options: ChangedTreeOptions,
): Promise<readonly LocalBlockRange[]> {
  const { blockBytes } = tree;
  const blocksAtOnce = blockLimitOf(tree, BLOCKS_AT_ONCE);
  const blake2b = await createBlake2b();
  const localRanges: LocalBlockRange[] = [];
  const partial: PartialBlock[] = [];
  const bytesTotal = files.reduce((sum, { entry }) => sum + totalRangeBytes(entry.local?.pieces ?? []), 0);
  let bytes = 0;
  for (const changed of files) {
    const { entry, first } = changed;
    const localSpans: DataRange[] = [];
    for (let block = 0; block * blockBytes < entry.size; block++) {
      const kind = kindOfBlock(version, entry, block);
      if (kind === "partial") partial.push({ changed, block });
      if (kind !== "local") continue;
      const last = localSpans.at(-1);
      if (last?.to === block) localSpans[localSpans.length - 1] = { from: last.from, to: block + 1 };
      else localSpans.push({ from: block, to: block + 1 });
    }
    if (entry.local === null || localSpans.length === 0) continue;
    const { file } = entry.local;
    const name = uploaderPathOf(options.changes, file);
    await withFileHandle(file, "r", async (handle) => {
      for (const { from, to } of localSpans) {
        for (let block = from; block < to; block += blocksAtOnce) {
          const end = Math.min(entry.size, Math.min(to, block + blocksAtOnce) * blockBytes);
          const chunk = await readZeroPadded(handle, block * blockBytes, end - block * blockBytes);
          for (let at = 0; at < chunk.length; at += blockBytes)
            blake2b(chunk.subarray(at, at + blockBytes), tree.hashes, (first + block + at / blockBytes) * 32);
          bytes += chunk.length;
          options.onProgress(bytes, bytesTotal);
        }
        localRanges.push({
          path: entry.path,
          block: from,
          count: to - from,
          file: name,
          offset: from * blockBytes,
        });
      }
    });
  }
  const { changes, completed } = options;
  if (partial.length === 0 || completed === null) return localRanges;
  return [...localRanges, ...(await completePartialBlocks(version, tree, partial, { changes, completed }))];
}

/** Assembles the partly modified blocks, hashes them, and writes them consecutively to the scratch file. */
async function completePartialBlocks(
  version: ReadableVersion,
  tree: IndexBody,
  partial: readonly PartialBlock[],
  { changes, completed }: { readonly changes: string; readonly completed: string },
): Promise<readonly LocalBlockRange[]> {
  const { blockBytes } = tree;
  const blocksAtOnce = blockLimitOf(tree, BLOCKS_AT_ONCE);
  const blake2b = await createBlake2b();
  const localRanges: LocalBlockRange[] = [];
  const file = uploaderPathOf(changes, completed);
  /** Hashes of all-zero blocks, cached by length, because a sparse file may have many. */
  const zeros = new Map<number, Uint8Array>();
  await withFileHandle(completed, "w", async (into) => {
    for (let at = 0; at < partial.length; at += blocksAtOnce) {
      const chunk = partial.slice(at, at + blocksAtOnce);
      const all = await Promise.all(chunk.map((each) => bytesOfBlock(version, each)));
      for (const [nth, { changed, block }] of chunk.entries()) {
        const bytes = all[nth];
        const start = (changed.first + block) * 32;
        const length = Math.min(blockBytes, changed.entry.size - block * blockBytes);
        const zeroHash = bytes === null ? zeros.get(length) : undefined;
        if (zeroHash !== undefined) {
          tree.hashes.set(zeroHash, start);
          continue;
        }
        const written = bytes ?? new Uint8Array(length);
        blake2b(written, tree.hashes, start);
        if (bytes === null) zeros.set(length, tree.hashes.slice(start, start + 32));
        const offset = localRanges.length * blockBytes;
        await into.write(written, 0, written.length, offset);
        localRanges.push({ path: changed.entry.path, block, count: 1, file, offset });
      }
    }
  });
  return localRanges;
}

/**
 * Classifies a block as unchanged from the version (`same`), wholly in the data file (`local`), or in need of assembly
 * (`partial`).
 */
function kindOfBlock(
  { index }: ReadableVersion,
  { size, base, local }: FileEntry,
  block: number,
): "same" | "local" | "partial" {
  const from = block * index.blockBytes;
  const to = Math.min(size, from + index.blockBytes);
  const overlapping = overlappingRanges(local?.pieces ?? [], from, to);
  const [only] = overlapping;
  if (only !== undefined) return only.from <= from && only.to >= to ? "local" : "partial";
  if (base === null || to > base.size) return "partial";
  return Math.min(sizeOf(index, base.entry), from + index.blockBytes) === to ? "same" : "partial";
}

/** Assembles a block from the version and the data file. Returns null if the whole block is a hole. */
async function bytesOfBlock(
  version: ReadableVersion,
  { changed: { entry }, block }: PartialBlock,
): Promise<Uint8Array | null> {
  const { index } = version;
  const { size, base, local } = entry;
  const from = block * index.blockBytes;
  const to = Math.min(size, from + index.blockBytes);
  const overlapping = overlappingRanges(local?.pieces ?? [], from, to);
  const baseBytes = base === null ? 0 : Math.min(base.size, to) - from;
  if (overlapping.length === 0 && baseBytes <= 0) return null;
  const bytes = new Uint8Array(to - from);
  if (base !== null && baseBytes > 0) {
    const number = firstBlockOf(index, base.entry) + block;
    const [baseBlock] = await version.read(number, 1, number + 1);
    assert(baseBlock !== undefined && baseBlock.length >= baseBytes, "the version returns whole blocks");
    bytes.set(baseBlock.subarray(0, baseBytes));
  }
  if (local !== null && overlapping.length > 0)
    await withFileHandle(local.file, "r", async (handle) => {
      for (const piece of overlapping) {
        const [start, end] = [Math.max(from, piece.from), Math.min(to, piece.to)];
        bytes.set(await readZeroPadded(handle, start, end - start), start - from);
      }
    });
  return bytes;
}

async function withFileHandle<T>(
  file: string,
  flags: string,
  use: (handle: FileHandle) => Promise<T>,
): Promise<T> {
  const handle = await open(file, flags);
  try {
    return await use(handle);
  } finally {
    await handle.close();
  }
}

/** Reads a range of a data file. Data that was lost in a power failure reads as zeros, as it does through the mount. */
async function readZeroPadded(handle: FileHandle, from: number, length: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(length);
  for (let end = 0; end < length;) {
    const { bytesRead } = await handle.read(bytes, end, length - end, from + end);
    if (bytesRead === 0) break;
    end += bytesRead;
  }
  return bytes;
}

/** Returns the path of `file` relative to `directory`, with the leading slash that the uploader expects. */
function uploaderPathOf(directory: string, file: string): ByteString {
  return byteString(Buffer.from(`/${relative(directory, file)}`));
}
