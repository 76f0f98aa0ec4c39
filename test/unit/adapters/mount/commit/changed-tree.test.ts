/**
 * Property test for the tree that a mount uploads. Random files mix bytes of the mounted version, local writes and
 * holes. The index must hash the content that the user sees, and the client must be able to supply every block that the
 * servers are missing.
 *
 * @module-tag ci
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Blake2b, createBlake2b } from "../../../../../adapters/crypto/primitives/blake2b.ts";
import { computeChangedTree } from "../../../../../adapters/mount/commit/changed-tree.ts";
import {
  localRangesIn,
  withMovedBlocks,
  withVersionReads,
} from "../../../../../adapters/mount/commit/block-sources.ts";
import { isSameTree } from "../../../../../kernel/core/index/trees/same-tree.ts";
import type { DraftEntry } from "../../../../../adapters/mount/commit/draft.ts";
import type { VersionReader } from "../../../../../adapters/client/blocks/version-reader.ts";
import type { SourceBlockRange } from "../../../../../kernel/client/upload/uploader.ts";
import {
  addDirectory,
  addFile,
  build,
  createBuilder,
  type IndexBody,
} from "../../../../../kernel/core/index/builder.ts";
import {
  findFile,
  firstBlockOf,
  hashOfBlock,
  pathOf,
  locateBlock,
} from "../../../../../kernel/core/index/accessors.ts";
import type { RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import { type ByteString, toHex } from "../../../../../kernel/core/base/text.ts";
import type { DiskResult } from "../../../../../kernel/storage/disk-results.ts";

const BLOCK_BYTES = 16;
const top = mkdtempSync(join(tmpdir(), "ciruela-changed-"));
afterAll(() => rmSync(top, { recursive: true, force: true }));
let blake2b: Blake2b;
beforeAll(async () => {
  blake2b = await createBlake2b();
});

type Files = ReadonlyMap<string, Uint8Array>;
const root = "/" as ByteString;

function hashOf(bytes: Uint8Array): Uint8Array {
  const hash = new Uint8Array(32);
  blake2b(bytes, hash, 0);
  return hash;
}

/** Builds an index. `files` must be sorted by name. */
function indexOf(files: Files): IndexBody {
  const builder = createBuilder("blake2b/256", BLOCK_BYTES);
  addDirectory(builder, root);
  for (const [name, bytes] of files) {
    const first = addFile(builder, name as ByteString, false, bytes.length);
    for (let at = 0; at < bytes.length; at += BLOCK_BYTES)
      builder.hashes.set(hashOf(bytes.subarray(at, at + BLOCK_BYTES)), (first + at / BLOCK_BYTES) * 32);
  }
  return build(builder);
}

const bytes = (seed: number, length: number): Uint8Array =>
  Uint8Array.from({ length }, (_, at) => 1 + ((seed * 31 + at * 7 + (at >> 4)) % 255));

const BASE_FILES: Files = new Map([
  ["a", bytes(1, 100)],
  ["b", bytes(2, 3 * BLOCK_BYTES)],
  ["c", bytes(3, 5)],
]);

/** A random draft file. `cuts` holds the unsorted boundaries of its locally written ranges. */
const anyFile = fc.record({
  size: fc.nat(120),
  base: fc.option(fc.record({ file: fc.constantFrom("a", "b", "c"), size: fc.nat(120) })),
  cuts: fc.uniqueArray(fc.oneof(fc.nat(120), fc.constantFrom(0, 16, 32, 48, 64)), { maxLength: 8 }),
});
type RandomFile = typeof anyFile extends fc.Arbitrary<infer T> ? T : never;

/** Returns the draft entry for a random file, and the content that the user should see. */
function createDraftFile(name: string, { size, base, cuts }: RandomFile, index: IndexBody, changes: string) {
  const data = bytes(name.charCodeAt(0), size);
  const visible = new Uint8Array(size);
  const old = base === null ? undefined : BASE_FILES.get(base.file);
  const baseBytes = Math.min(size, base?.size ?? 0, old?.length ?? 0);
  if (old !== undefined) visible.set(old.subarray(0, baseBytes));
  const ends = cuts.filter((each) => each <= size).toSorted((one, other) => one - other);
  const pieces = Array.from({ length: ends.length >> 1 }, (_, at) => ({
    from: ends[2 * at] ?? 0,
    to: ends[2 * at + 1] ?? 0,
  }));
  for (const { from, to } of pieces) visible.set(data.subarray(from, to), from);
  const file = join(changes, "data", name);
  writeFileSync(file, data);
  const entry: DraftEntry = {
    kind: "file",
    path: `/${name}` as ByteString,
    executable: false,
    size,
    base:
      baseBytes === 0 || base === null
        ? null
        : { entry: findFile(index, `/${base.file}` as ByteString), size: baseBytes },
    local: pieces.length === 0 ? null : { file, pieces },
  };
  return { entry, visible };
}

function versionOf(index: IndexBody): VersionReader {
  return {
    index: { ...index, image: "" as never, textBytes: 0 },
    text: new Uint8Array(),
    times: null,
    provenance: {} as never,
    read: async (first, count) =>
      Array.from({ length: count }, (_, at) => {
        const { entry, offset, length } = locateBlock(index, first + at);
        return (BASE_FILES.get(pathOf(index, entry).slice(1)) ?? new Uint8Array()).slice(
          offset,
          offset + length,
        );
      }),
    close: () => undefined,
  };
}

/** Reads one block of a range through the same path that serves a server's request. */
async function readSuppliedBlock(
  version: VersionReader,
  changes: string,
  run: SourceBlockRange,
  at: number,
  length: number,
): Promise<Uint8Array> {
  const offset = run.offset + at * BLOCK_BYTES;
  const disk = {
    run({ kind }: DiskRequest, done: (result: DiskResult) => void): void {
      const found = readFileSync(`${changes}${run.file}`).subarray(offset, offset + length);
      done({ ok: kind === "read_source", value: { kind: "bytes", bytes: found } } as DiskResult);
    },
  };
  const request = {
    kind: "read_source",
    root: changes as RootName,
    file: run.file,
    offset,
    length,
    hash: "" as never,
  } as const;
  const result = await new Promise<DiskResult>((done) => withVersionReads(disk, version).run(request, done));
  if (!result.ok || result.value.kind !== "bytes") throw new Error("the block cannot be read");
  return result.value.bytes;
}

test("a mount's upload indexes the file content that the user sees, and can supply every new block to the servers", async () => {
  const index = indexOf(BASE_FILES);
  const version = versionOf(index);
  const counts = { local: 0, moved: 0, same: 0 };
  let directoryCount = 0;
  await fc.assert(
    fc.property(fc.array(anyFile, { minLength: 1, maxLength: 4 }), async (randomFiles) => {
      const changes = join(top, String(directoryCount++));
      mkdirSync(join(changes, "data"), { recursive: true });
      const files = randomFiles.map((file, at) => createDraftFile("abcd".charAt(at), file, index, changes));
      const entries: DraftEntry[] = [{ kind: "directory", path: root }, ...files.map(({ entry }) => entry)];
      const completed = join(changes, "completed");
      const changed = await computeChangedTree(
        version,
        { entries, isChanged: true, privateModes: new Map() },
        { changes, completed, onProgress: () => undefined },
      );
      const expected = indexOf(new Map(files.map(({ visible }, at) => ["abcd".charAt(at), visible])));
      expect(isSameTree(changed.tree, expected)).toBe(true);

      const runs = withMovedBlocks(
        changed.tree,
        version.index,
        changed,
        localRangesIn(changed.tree, changed),
      );
      const supplied = new Set<string>();
      let end = 0;
      for (const run of runs) {
        expect(run.block, "block ranges are sorted and do not overlap").toBeGreaterThanOrEqual(end);
        end = run.block + run.count;
        for (let at = 0; at < run.count; at++) {
          const { length } = locateBlock(expected, run.block + at);
          const hash = hashOfBlock(expected, run.block + at);
          expect(toHex(hashOf(await readSuppliedBlock(version, changes, run, at, length)))).toBe(hash);
          supplied.add(hash);
          counts[run.file === "/version" ? "moved" : "local"] += 1;
        }
      }
      for (let block = 0; block < expected.blockCount; block++) {
        const hash = hashOfBlock(expected, block);
        if (supplied.has(hash)) continue;
        const before = findFile(index, pathOf(expected, locateBlock(expected, block).entry));
        const blocks = Array.from(
          { length: firstBlockOf(index, before + 1) - firstBlockOf(index, before) },
          (_, at) => hashOfBlock(index, firstBlockOf(index, before) + at),
        );
        expect(
          before,
          "a block that the client does not supply is in the old file at the same path",
        ).toBeGreaterThan(0);
        expect(blocks).toContain(hash);
        counts.same += 1;
      }
    }),
    { numRuns: 300 },
  );
  for (const count of Object.values(counts)) expect(count).toBeGreaterThan(20);
});
