/**
 * Determines which blocks of an uploaded tree the client must supply. Servers find all other blocks in the version that
 * is being replaced.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import type { SourceBlockRange } from "../../../kernel/client/upload/uploader.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import { findFile, firstBlockOf } from "../../../kernel/core/index/accessors.ts";
import { type ByteString, equalBytes } from "../../../kernel/core/base/text.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";
import { ErrnoError } from "../../process/libc.ts";
import type { Storage } from "../../runtime/ports.ts";
import type { ChangedTree } from "./changed-tree.ts";
import type { VersionReader } from "../../client/blocks/version-reader.ts";

/**
 * Maps the locally stored block ranges onto `tree`. If `tree` is the result of a merge, ranges whose content has
 * changed are omitted.
 */
export function localRangesIn(tree: IndexBody, changed: ChangedTree): readonly SourceBlockRange[] {
  const ranges = changed.localRanges.flatMap(({ path, block, count, file, offset }): SourceBlockRange[] => {
    const [entry, before] = [findFile(tree, path), findFile(changed.tree, path)];
    if (entry < 0 || before < 0) return [];
    const start = firstBlockOf(tree, entry) + block;
    const same = equalBytes(
      hashesAt(tree, start, count),
      hashesAt(changed.tree, firstBlockOf(changed.tree, before) + block, count),
    );
    return same && start + count <= firstBlockOf(tree, entry + 1)
      ? [{ block: start, count, file, offset }]
      : [];
  });
  return sortByBlock(ranges);
}

/**
 * Adds the unchanged blocks of renamed files to the ranges that the client supplies.
 *
 * Servers look for a changed file's blocks at the same path in the replaced version, and releases that predate mounts
 * look nowhere else. If a server requests a block of a renamed file, the client therefore reads it from the mounted
 * version.
 *
 * @param ranges  the ranges that are stored locally
 * @returns those ranges and the added ones, sorted
 */
export function withMovedBlocks(
  tree: IndexBody,
  mounted: IndexBody,
  { moved }: ChangedTree,
  ranges: readonly SourceBlockRange[],
): readonly SourceBlockRange[] {
  if (moved.length === 0) return ranges;
  const local = localBlocks(ranges);
  const added: SourceBlockRange[] = [];
  for (const { path, base } of moved) {
    const entry = findFile(tree, path);
    if (entry < 0) continue;
    const [first, from] = [firstBlockOf(tree, entry), firstBlockOf(mounted, base)];
    const count = Math.min(firstBlockOf(tree, entry + 1) - first, firstBlockOf(mounted, base + 1) - from);
    let last: { block: number; count: number; file: ByteString; offset: number } | null = null;
    for (let at = 0; at < count; at++) {
      const isUnchanged = equalBytes(hashesAt(tree, first + at, 1), hashesAt(mounted, from + at, 1));
      if (!isUnchanged || local.has(first + at)) last = null;
      else if (last !== null) last.count += 1;
      else {
        const offset = (from + at) * tree.blockBytes;
        last = { block: first + at, count: 1, file: VIRTUAL_VERSION_FILE, offset };
        added.push(last);
      }
    }
  }
  return sortByBlock([...ranges, ...added]);
}

/**
 * Name of a virtual file in the changes directory that contains all blocks of the mounted version, at 32 KiB intervals.
 */
const VIRTUAL_VERSION_FILE = "/version" as ByteString;

/** Returns the numbers of the blocks that are stored in local files. */
export function localBlocks(ranges: readonly SourceBlockRange[]): ReadonlySet<number> {
  const local = new Set<number>();
  for (const { block, count, file } of ranges)
    if (file !== VIRTUAL_VERSION_FILE) for (let at = block; at < block + count; at++) local.add(at);
  return local;
}

/**
 * Returns the block ranges updated so that `blocks` are read from the local `file`, into which they were downloaded
 * back to back in ascending order.
 */
export function withDownloadedBlocks(
  ranges: readonly SourceBlockRange[],
  blocks: readonly number[],
  file: ByteString,
  blockBytes: number,
): readonly SourceBlockRange[] {
  const downloaded = new Set(blocks);
  const others = ranges.flatMap((range): readonly SourceBlockRange[] => {
    if (range.file !== VIRTUAL_VERSION_FILE) return [range];
    const each = Array.from({ length: range.count }, (_, at) => ({
      ...range,
      block: range.block + at,
      count: 1,
      offset: range.offset + at * blockBytes,
    }));
    return each.filter(({ block }) => !downloaded.has(block));
  });
  const added = blocks.map((block, at) => ({ block, count: 1, file, offset: at * blockBytes }));
  return sortByBlock([...others, ...added]);
}

/**
 * Wraps a storage port so that reads of the placeholder path `VIRTUAL_VERSION_FILE` return blocks of the mounted
 * version.
 */
export function withVersionReads(storage: Storage, version: VersionReader): Storage {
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
      const isBatch = request.kind === "read_sources" || request.kind === "summarise_sources";
      const isMixed = isBatch && request.files.includes(VIRTUAL_VERSION_FILE);
      const isChecksumRequest = request.kind === "sum_source" && request.file === VIRTUAL_VERSION_FILE;
      if (request.kind === "read_source" && request.file === VIRTUAL_VERSION_FILE)
        void readBlock(request.offset).then(done);
      // Batched reads and checksums are not supported for the mounted version. On this error, the server requests
      // blocks one by one and does not search for shifted blocks.
      else if (isMixed || isChecksumRequest)
        setImmediate(done, { ok: false, code: "unsupported", detail: "" });
      else storage.run(request, done);
    },
  };
}

function sortByBlock(ranges: readonly SourceBlockRange[]): readonly SourceBlockRange[] {
  return ranges.toSorted((a, b) => a.block - b.block);
}

function hashesAt({ hashes }: IndexBody, block: number, count: number): Uint8Array {
  return hashes.subarray(block * 32, (block + count) * 32);
}
