/** Tests how a server lists the modification times of an image's entries, which it reads from the disk. */
import { beforeEach, describe, expect, test } from "vitest";
import type { ImageId } from "../../../../../kernel/core/model/ids.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../../../kernel/core/index/builder.ts";
import { BLOCK_BYTES, KIND_DIRECTORY, type PackedIndex } from "../../../../../kernel/core/index/packed.ts";
import { kindOf, pathOf } from "../../../../../kernel/core/index/accessors.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import type { FileName, Handle, StorageRoutine } from "../../../../../kernel/storage/io/syscall-types.ts";
import { removeTree } from "../../../../../kernel/storage/io/remove-tree.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import { MTIMES_PER_RESPONSE } from "../../../../../kernel/core/wire/limits.ts";
import {
  mustRun,
  fileName,
  useFreshWorld,
  type TreeSpec,
  inDirectory,
  locationAt,
  uploadTree,
  runDiskRequest,
  createSimWorld,
  type StorageWorld,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const MANY = Object.fromEntries(Array.from({ length: 150 }, (_, at) => [`many/${at}`, `${at}`]));
const TREE_SPEC: TreeSpec = {
  file: "1",
  run: { run: "2" },
  link: { to: "file" },
  empty: null,
  "sub/deep/file": "3",
  "sub/file": "4",
  ...MANY,
};

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);
  let index: PackedIndex;
  beforeEach(() => {
    const sealed = uploadTree(world, TREE_SPEC);
    ({ index } = sealed);
    const entriesToDate = [...index.kinds.keys()].filter(
      (at) => kindOf(index, at) !== KIND_DIRECTORY && at % 3 === 0,
    );
    for (const at of entriesToDate)
      inImage(world, pathOf(index, at), function* (dir, name) {
        if ((yield* calls.statName(dir, name)).kind === "file")
          yield* calls.using(calls.openFile(dir, name), (file) =>
            calls.setTimes(file, 1_600_000_000_000 + 1_001 * at),
          );
      });
  });

  const list = (from = 0): readonly number[] => timesIn(world, index.image, from);

  test("`list_times` returns the mtime of each file, each symlink and the root, and zero for other directories", () => {
    const expected = Array.from(index.kinds, (kind, at) =>
      kind === KIND_DIRECTORY && at > 0 ? 0 : modifiedAt(world, pathOf(index, at)),
    );
    expect(list()).toEqual(expected);
    expect(new Set(expected).size).toBeGreaterThan(50);
    expect(world.openHandles()).toBe(0);
  });

  test("`list_times` from any entry number returns the same mtimes as the rest of the full list", () => {
    const fullList = list();
    for (let from = 0; from <= index.entryCount; from++) expect(list(from)).toEqual(fullList.slice(from));
    expect(list(index.entryCount + 1)).toEqual([]);
  });

  test("`list_times` returns zero for entries that are missing from disk, and the real mtime for the others", () => {
    const fullList = list();
    inImage(world, "/many/77", (dir, name) => calls.unlink(dir, name));
    inImage(world, "/sub", (dir, name) => removeTree(dir, name));
    const isGone = (at: number): boolean => /^\/(many\/77|sub\/.*)$/.test(pathOf(index, at));
    const [, ...rest] = list(); // skip the root, whose mtime the removal changed
    expect(rest).toEqual(fullList.slice(1).map((time, at) => (isGone(at + 1) ? 0 : time)));
  });

  test.each([
    ["the wrong size", "/many/77", (file: Handle) => calls.truncate(file, 9)],
    ["the wrong mode", "/file", (file: Handle) => calls.setMode(file, 0o755)],
  ])("`list_times` fails when a file of the image has %s", (_, path, change) => {
    inImage(world, path, (dir, name) => calls.using(calls.openForWrite(dir, name), change));
    expect(runDiskRequest(world, requestFor(world, index.image))).toMatchObject({ ok: false });
    expect(world.openHandles()).toBe(0);
  });

  test("`list_times` fails when the image's tree is missing from disk", () => {
    inImage(world, "", (dir, name) => removeTree(dir, name));
    expect(runDiskRequest(world, requestFor(world, index.image))).toMatchObject({
      ok: false,
      code: "missing",
    });
  });
});

test("`list_times` returns a limited number of mtimes per response, and a second request continues from the next entry", () => {
  const world = createSimWorld("weak");
  uploadTree(world, { file: "1" });
  const builder = createBuilder("blake2b/256", BLOCK_BYTES);
  addDirectory(builder, "/" as ByteString);
  for (let at = 0; at < MTIMES_PER_RESPONSE + 9; at++)
    addFile(builder, String(at).padStart(6, "0") as ByteString, false, 0);
  const { index, text } = mustRun(world, "sealed", { kind: "seal_index", tree: build(builder) });
  mustRun(world, "index", { kind: "store_index", image: index.image, text });
  expect(timesIn(world, index.image, 0)).toHaveLength(MTIMES_PER_RESPONSE);
  expect(timesIn(world, index.image, MTIMES_PER_RESPONSE)).toHaveLength(10);
});

function requestFor(world: StorageWorld, image: ImageId, from = 0) {
  return { kind: "list_times", place: locationAt(world), image, from } as const;
}

function timesIn(world: StorageWorld, image: ImageId, from: number): readonly number[] {
  const { bytes } = mustRun(world, "bytes", requestFor(world, image, from));
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  return Array.from({ length: bytes.length / 8 }, (_, at) => Number(view.getBigUint64(8 * at, true)));
}

/**
 * Calls `use` with the parent directory and the name of an entry. `path` is relative to the image, and empty for its
 * root.
 */
function inImage<T>(
  world: StorageWorld,
  path: string,
  use: (dir: Handle, name: FileName) => StorageRoutine<T>,
): T {
  const parts = `group/app${path}`.split("/").filter((part) => part !== "");
  const name = fileName(parts.pop() ?? "");
  return inDirectory(world, world.roots.images, parts.join("/"), (dir) => use(dir, name));
}

function modifiedAt(world: StorageWorld, path: string): number {
  return Math.floor(inImage(world, path, (dir, name) => calls.statName(dir, name)).modifiedMs);
}
