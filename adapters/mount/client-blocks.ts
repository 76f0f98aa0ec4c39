/** Which blocks of the tree that is uploaded come from this machine. Servers have the others, in the version that is replaced. */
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

/** Of a tree that was merged, a file may have become another one. */
export function runsIn(tree: IndexBody, own: ChangedTree): readonly Run[] {
  const runs = own.localRuns.flatMap(({ path, block, count, file, offset }): Run[] => {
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
 * Servers find blocks of a changed file in the file that the replaced version has at the same path, and those of releases before
 * mounts nowhere else. So blocks of a file that was renamed come from the mounted version, if a server asks for them: this client
 * reads them from there then.
 *
 * @param runs  those of this machine
 * @returns all runs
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

/** Stands for a file in the folder of changes that has all blocks of the mounted version, 32 KiB apart. */
const VERSION = "/version" as ByteString;

/** The blocks that are in files of this machine. */
export function localBlocks(runs: readonly Run[]): ReadonlySet<number> {
  const local = new Set<number>();
  for (const { block, count, file } of runs)
    if (file !== VERSION) for (let at = block; at < block + count; at++) local.add(at);
  return local;
}

/** The same with blocks, in ascending order, that are in a file of this machine now, one after the other. */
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

/** Reads the blocks of that file from the version. */
export function withVersion(storage: Storage, version: Version): Storage {
  const readBlock = async (offset: number): Promise<DiskResult> => {
    const block = offset / version.index.blockBytes;
    try {
      const [bytes] = await version.read(block, 1, block + 1);
      assert(bytes !== undefined, "a version gives each block");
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
      // The server asks for each block alone then, and searches no moved ones.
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

/** Equal trees have equal arrays. */
export function isSameTree(a: IndexBody, b: IndexBody): boolean {
  return ARRAYS.every((name) => {
    const [one, other] = [a[name], b[name]];
    return equalBytes(
      new Uint8Array(one.buffer, one.byteOffset, one.byteLength),
      new Uint8Array(other.buffer, other.byteOffset, other.byteLength),
    );
  });
}
