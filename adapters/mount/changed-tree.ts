/**
 * Computes the tree of a mounted directory with its local changes applied, including the hashes of all blocks.
 *
 * Hashes of unchanged blocks are copied from the version's index, so only changed blocks are read. A partly modified
 * block is first completed with data from the version.
 */
import { type FileHandle, open } from "node:fs/promises";
import { relative } from "node:path";
import { assert } from "../../kernel/assert.ts";
import {
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
  type IndexBody,
} from "../../kernel/index/builder.ts";
import { firstBlockOf, hashesOf, pathOf, sizeOf } from "../../kernel/index/view.ts";
import { byteString, type ByteString } from "../../kernel/text.ts";
import { createBlake2b } from "../blake2b.ts";
import type { Draft, DraftEntry, Piece } from "./draft.ts";
import type { Version } from "./version.ts";

/** A range of blocks that is contiguous both in a file of the tree and in a local data file. */
export type LocalRun = {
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
  readonly localRanges: readonly LocalRun[];
  /** Renamed files, whose unchanged blocks come from a file at another path in the version. */
  readonly moved: readonly { readonly path: ByteString; readonly base: number }[];
};

export type Place = {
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

type Readable = Pick<Version, "index" | "read">;
type FileEntry = Extract<DraftEntry, { kind: "file" }>;
type Changed = { readonly entry: FileEntry; readonly first: number };
/** A block that no single source holds in full, so it must be assembled before it is hashed. */
type Partial = { readonly changed: Changed; readonly block: number };

const BLOCKS_AT_ONCE = 32;

/**
 * Builds and hashes the changed tree. Rejects with an `ErrnoError` if the version cannot be read, and with a Node error
 * if a local file cannot.
 */
export async function changedTree(version: Readable, draft: Draft, place: Place): Promise<ChangedTree> {
  const { index } = version;
  const builder = createBuilder(index.hashName, index.blockBytes);
  const files: Changed[] = [];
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
    const isWhole = base !== null && base.size === entry.size && sizeOf(index, base.entry) === entry.size;
    if (entry.local !== null || !isWhole) files.push({ entry, first });
  }
  const tree = build(builder);
  return { tree, localRanges: await digestChanged(version, tree, files, place), moved };
}

async function digestChanged(
  version: Readable,
  tree: IndexBody,
  files: readonly Changed[],
  place: Place,
): Promise<readonly LocalRun[]> {
  const { blockBytes } = tree;
  const blake2b = await createBlake2b();
  const localRuns: LocalRun[] = [];
  const partial: Partial[] = [];
  const bytesTotal = files.reduce((sum, { entry }) => sum + localBytes(entry), 0);
  let bytes = 0;
  for (const changed of files) {
    const { entry, first } = changed;
    const whole: Piece[] = [];
    for (let block = 0; block * blockBytes < entry.size; block++) {
      const kind = kindOfBlock(version, entry, block);
      if (kind === "partial") partial.push({ changed, block });
      if (kind !== "local") continue;
      const last = whole.at(-1);
      if (last?.to === block) whole[whole.length - 1] = { from: last.from, to: block + 1 };
      else whole.push({ from: block, to: block + 1 });
    }
    if (entry.local === null || whole.length === 0) continue;
    const { file } = entry.local;
    const name = nameIn(place.changes, file);
    await using(file, "r", async (handle) => {
      for (const { from, to } of whole) {
        for (let block = from; block < to; block += BLOCKS_AT_ONCE) {
          const end = Math.min(entry.size, Math.min(to, block + BLOCKS_AT_ONCE) * blockBytes);
          const some = await readWhole(handle, block * blockBytes, end - block * blockBytes);
          for (let at = 0; at < some.length; at += blockBytes)
            blake2b(some.subarray(at, at + blockBytes), tree.hashes, (first + block + at / blockBytes) * 32);
          bytes += some.length;
          place.onProgress(bytes, bytesTotal);
        }
        localRuns.push({
          path: entry.path,
          block: from,
          count: to - from,
          file: name,
          offset: from * blockBytes,
        });
      }
    });
  }
  const { changes, completed } = place;
  if (partial.length === 0 || completed === null) return localRuns;
  return [...localRuns, ...(await complete(version, tree, partial, { changes, completed }))];
}

/** Assembles the partly modified blocks, hashes them, and writes them consecutively to the scratch file. */
async function complete(
  version: Readable,
  tree: IndexBody,
  partial: readonly Partial[],
  { changes, completed }: { readonly changes: string; readonly completed: string },
): Promise<readonly LocalRun[]> {
  const { blockBytes } = tree;
  const blake2b = await createBlake2b();
  const localRuns: LocalRun[] = [];
  const file = nameIn(changes, completed);
  /** Hashes of all-zero blocks, cached by length, because a sparse file may have many. */
  const zeros = new Map<number, Uint8Array>();
  await using(completed, "w", async (into) => {
    for (let at = 0; at < partial.length; at += BLOCKS_AT_ONCE) {
      const some = partial.slice(at, at + BLOCKS_AT_ONCE);
      const all = await Promise.all(some.map((each) => bytesOfBlock(version, each)));
      for (const [nth, { changed, block }] of some.entries()) {
        const bytes = all[nth];
        const start = (changed.first + block) * 32;
        const length = Math.min(blockBytes, changed.entry.size - block * blockBytes);
        const known = bytes === null ? zeros.get(length) : undefined;
        if (known !== undefined) {
          tree.hashes.set(known, start);
          continue;
        }
        const written = bytes ?? new Uint8Array(length);
        blake2b(written, tree.hashes, start);
        if (bytes === null) zeros.set(length, tree.hashes.slice(start, start + 32));
        const offset = localRuns.length * blockBytes;
        await into.write(written, 0, written.length, offset);
        localRuns.push({ path: changed.entry.path, block, count: 1, file, offset });
      }
    }
  });
  return localRuns;
}

/**
 * Classifies a block as unchanged from the version (`same`), wholly in the data file (`local`), or in need of assembly
 * (`partial`).
 */
function kindOfBlock(
  { index }: Readable,
  { size, base, local }: FileEntry,
  block: number,
): "same" | "local" | "partial" {
  const from = block * index.blockBytes;
  const to = Math.min(size, from + index.blockBytes);
  const touched = touching(local?.pieces ?? [], from, to);
  const [only] = touched;
  if (only !== undefined) return only.from <= from && only.to >= to ? "local" : "partial";
  if (base === null || to > base.size) return "partial";
  return Math.min(sizeOf(index, base.entry), from + index.blockBytes) === to ? "same" : "partial";
}

/** Assembles a block from the version and the data file. Returns null if the whole block is a hole. */
async function bytesOfBlock(
  version: Readable,
  { changed: { entry }, block }: Partial,
): Promise<Uint8Array | null> {
  const { index } = version;
  const { size, base, local } = entry;
  const from = block * index.blockBytes;
  const to = Math.min(size, from + index.blockBytes);
  const touched = touching(local?.pieces ?? [], from, to);
  const kept = base === null ? 0 : Math.min(base.size, to) - from;
  if (touched.length === 0 && kept <= 0) return null;
  const bytes = new Uint8Array(to - from);
  if (base !== null && kept > 0) {
    const number = firstBlockOf(index, base.entry) + block;
    const [found] = await version.read(number, 1, number + 1);
    assert(found !== undefined && found.length >= kept, "the version returns whole blocks");
    bytes.set(found.subarray(0, kept));
  }
  if (local !== null && touched.length > 0)
    await using(local.file, "r", async (handle) => {
      for (const piece of touched) {
        const [start, end] = [Math.max(from, piece.from), Math.min(to, piece.to)];
        bytes.set(await readWhole(handle, start, end - start), start - from);
      }
    });
  return bytes;
}

/** Returns the byte ranges that overlap `from` to `to`. The input must be sorted and disjoint. */
function touching(pieces: readonly Piece[], from: number, to: number): readonly Piece[] {
  let low = 0;
  let high = pieces.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((pieces[middle]?.to ?? 0) <= from) low = middle + 1;
    else high = middle;
  }
  let end = low;
  while (end < pieces.length && (pieces[end]?.from ?? to) < to) end += 1;
  return pieces.slice(low, end);
}

function localBytes({ local }: FileEntry): number {
  return (local?.pieces ?? []).reduce((sum, { from, to }) => sum + to - from, 0);
}

async function using<T>(file: string, flags: string, use: (handle: FileHandle) => Promise<T>): Promise<T> {
  const handle = await open(file, flags);
  try {
    return await use(handle);
  } finally {
    await handle.close();
  }
}

/** Reads a range of a data file. Data that was lost in a power failure reads as zeros, as it does through the mount. */
async function readWhole(handle: FileHandle, from: number, length: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(length);
  for (let end = 0; end < length; ) {
    const { bytesRead } = await handle.read(bytes, end, length - end, from + end);
    if (bytesRead === 0) break;
    end += bytesRead;
  }
  return bytes;
}

/** Returns the path of `file` relative to `folder`, in the form that the uploader expects. */
function nameIn(folder: string, file: string): ByteString {
  return byteString(Buffer.from(`/${relative(folder, file)}`));
}
