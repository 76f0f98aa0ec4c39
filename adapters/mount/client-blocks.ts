/**
 * Determines which blocks of an uploaded tree the client must supply. Servers find all other blocks in the version that
 * is being replaced.
 */
import { assert } from "../../kernel/assert.ts";
import type { Run } from "../../kernel/client/uploader.ts";
import type { IndexBody } from "../../kernel/index/builder.ts";
import { findFile, firstBlockOf } from "../../kernel/index/view.ts";
import type { DiskResult } from "../../kernel/storage/request.ts";
import { type ByteString, equalBytes } from "../../kernel/text.ts";
import { ErrnoError } from "../disk/libc.ts";
import type { Storage } from "../port.ts";
import type { ChangedTree } from "./changed-tree.ts";
import type { Version } from "./version.ts";

/**
 * Maps the locally stored block ranges onto `tree`. If `tree` is the result of a merge, ranges whose content has
 * changed are omitted.
 */
export function runsIn(tree: IndexBody, own: ChangedTree): readonly Run[] {
  const runs = own.localRanges.flatMap(({ path, block, count, file, offset }): Run[] => {
    const [entry, before] = [findFile(tree, path), findFile(own.tree, path)];
    if (entry < 0 || before < 0) return [];
    const start = firstBlockOf(tree, entry) + block;
    const same = equalBytes(
      hashesAt(tree, start, count),
      hashesAt(own.tree, firstBlockOf(own.tree, before) + block, count),
    );
    return same && start + count <= firstBlockOf(tree, entry + 1)
      ? [{ block: start, count, file, offset }]
      : [];
  });
  return inOrder(runs);
}

/**
 * Adds the unchanged blocks of renamed files to the ranges that the client supplies.
 *
 * Servers look for a changed file's blocks at the same path in the replaced version, and releases that predate mounts
 * look nowhere else. If a server requests a block of a renamed file, the client therefore reads it from the mounted
 * version.
 *
 * @param runs  the ranges that are stored locally
 * @returns those ranges and the added ones, sorted
 */
export function withMovedBlocks(
  tree: IndexBody,
  mounted: IndexBody,
  { moved }: ChangedTree,
  runs: readonly Run[],
): readonly Run[] {
  if (moved.length === 0) return runs;
  const local = localBlocks(runs);
  const more: Run[] = [];
  for (const { path, base } of moved) {
    const entry = findFile(tree, path);
    if (entry < 0) continue;
    const [first, from] = [firstBlockOf(tree, entry), firstBlockOf(mounted, base)];
    const count = Math.min(firstBlockOf(tree, entry + 1) - first, firstBlockOf(mounted, base + 1) - from);
    let last: { block: number; count: number; file: ByteString; offset: number } | null = null;
    for (let at = 0; at < count; at++) {
      const isThere = equalBytes(hashesAt(tree, first + at, 1), hashesAt(mounted, from + at, 1));
      if (!isThere || local.has(first + at)) last = null;
      else if (last !== null) last.count += 1;
      else
        more.push(
          (last = { block: first + at, count: 1, file: VERSION, offset: (from + at) * tree.blockBytes }),
        );
    }
  }
  return inOrder([...runs, ...more]);
}

/**
 * Name of a virtual file in the changes directory that contains all blocks of the mounted version, at 32 KiB intervals.
 */
const VERSION = "/version" as ByteString;

/** Returns the numbers of the blocks that are stored in local files. */
export function localBlocks(runs: readonly Run[]): ReadonlySet<number> {
  const local = new Set<number>();
  for (const { block, count, file } of runs)
    if (file !== VERSION) for (let at = block; at < block + count; at++) local.add(at);
  return local;
}

/** Updates the ranges after `blocks`, in ascending order, have been downloaded consecutively into the local `file`. */
export function withBlocksIn(
  runs: readonly Run[],
  blocks: readonly number[],
  file: ByteString,
  blockBytes: number,
): readonly Run[] {
  const own = new Set(blocks);
  const others = runs.flatMap((run): readonly Run[] => {
    if (run.file !== VERSION) return [run];
    const each = Array.from({ length: run.count }, (_, at) => ({
      ...run,
      block: run.block + at,
      count: 1,
      offset: run.offset + at * blockBytes,
    }));
    return each.filter(({ block }) => !own.has(block));
  });
  const more = blocks.map((block, at) => ({ block, count: 1, file, offset: at * blockBytes }));
  return inOrder([...others, ...more]);
}

/** Wraps a storage port so that reads of the virtual `VERSION` file come from the mounted version. */
export function withVersion(storage: Storage, version: Version): Storage {
  const readBlock = async (offset: number): Promise<DiskResult> => {
    const block = offset / version.index.blockBytes;
    try {
      const [bytes] = await version.read(block, 1, block + 1);
      assert(bytes !== undefined, "the version returns every requested block");
      return { ok: true, value: { kind: "bytes", bytes } };
    } catch (error) {
      if (!(error instanceof ErrnoError)) throw error;
      return { ok: false, code: "io", detail: `the mounted version: ${error.errno}` };
    }
  };
  return {
    run(request, done) {
      const isMixed = request.kind === "read_sources" && request.files.includes(VERSION);
      const isSum = request.kind === "sum_source" && request.file === VERSION;
      if (request.kind === "read_source" && request.file === VERSION)
        void readBlock(request.offset).then(done);
      // After this error, the server requests blocks individually and does not search for moved data.
      else if (isMixed || isSum) setImmediate(done, { ok: false, code: "unsupported", detail: "" });
      else storage.run(request, done);
    },
  };
}

function inOrder(runs: readonly Run[]): readonly Run[] {
  return runs.toSorted((a, b) => a.block - b.block);
}

function hashesAt({ hashes }: IndexBody, block: number, count: number): Uint8Array {
  return hashes.subarray(block * 32, (block + count) * 32);
}

const ARRAYS = [
  "kinds",
  "directories",
  "directoryStarts",
  "directoryOf",
  "names",
  "nameStarts",
  "targets",
  "targetStarts",
  "sizes",
  "hashes",
] as const;

/** Compares two trees by their packed arrays, which are identical exactly when the trees are equal. */
export function isSameTree(a: IndexBody, b: IndexBody): boolean {
  return ARRAYS.every((name) => {
    const [one, other] = [a[name], b[name]];
    return equalBytes(
      new Uint8Array(one.buffer, one.byteOffset, one.byteLength),
      new Uint8Array(other.buffer, other.byteOffset, other.byteLength),
    );
  });
}
