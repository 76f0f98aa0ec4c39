/**
 * Tests the high-water mark in `NAME.floor`: a commit writes it, it outlives the state file, and it never decreases.
 */
import { describe, expect, test } from "vitest";
import type { ImageId } from "../../../../../kernel/core/model/ids.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import { bytesOf, type ByteString } from "../../../../../kernel/core/base/text.ts";
import { decodeFloor, encodeFloor } from "../../../../../kernel/core/wire/files/floor-file.ts";
import type { FoundImage } from "../../../../../kernel/storage/disk-results.ts";
import {
  resultCodeOf,
  withFailingCalls,
  fileName,
  useFreshWorld,
  inDirectory,
  PATH,
  locationAt,
  uploadTree,
  restartAndRecover,
  runDiskRequest,
  signedStateOf,
  type StorageWorld,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const [OLD, NEW] = [{ file: "old ".repeat(90) }, { file: "new ".repeat(99) }];
const OTHER = "ab".repeat(32) as ImageId;

function restart(
  world: StorageWorld,
  tag = "r1",
): { own: FoundImage | undefined; problems: readonly string[] } {
  const { found, problems } = restartAndRecover(world, tag);
  return { own: found.find(({ path }) => path === PATH), problems };
}

/** Writes a file in the state directory as an operator would, or deletes it if `bytes` is null. */
function editStateFile(world: StorageWorld, name: string, bytes: Uint8Array | null): void {
  inDirectory(world, world.roots.db, "signatures/key/group", function* (dir) {
    if (bytes === null) yield* calls.unlink(dir, fileName(name));
    else yield* calls.durableReplace(dir, fileName(name), bytes, "hand");
  });
}

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);

  test("a commit writes the high-water mark, and a newer commit raises it", () => {
    const old = uploadTree(world, OLD);
    expect(restart(world).own?.published).toEqual({ timestamp: 7, image: old.index.image });
    const newer = uploadTree(world, NEW, { stage: "s2", mode: "replace" });
    const { own: entry, problems } = restart(world);
    expect(entry).toMatchObject({ published: { timestamp: 8, image: newer.index.image }, floor: null });
    expect(problems).toEqual([]);
  });

  test.each([
    ["lost", null],
    ["corrupted", bytesOf("x" as ByteString)],
  ] as const)(
    "startup keeps the path's high-water mark but finds no image when the state file is %s",
    (_, bytes) => {
      const { index } = uploadTree(world, OLD);
      editStateFile(world, "app.state", bytes);
      const { own: entry } = restart(world);
      expect(entry).toMatchObject({
        committed: null,
        promised: null,
        published: { timestamp: 7, image: index.image },
      });
      expect(restart(world, "r2").own).toEqual(entry);
    },
  );

  test("a new signature raises the high-water mark, and committing an older image does not lower it", () => {
    const { index } = uploadTree(world, OLD);
    const { image } = index;
    runDiskRequest(world, {
      kind: "put_state",
      place: locationAt(world),
      state: signedStateOf(image, 50),
      supersedes: null,
    });
    expect(restart(world).own?.published).toEqual({ timestamp: 50, image });
    editStateFile(world, "app.state", null); // otherwise the older image would be rejected
    const newer = uploadTree(world, NEW, { stage: "s2", mode: "replace" });
    const { own: entry } = restart(world);
    expect(entry?.committed?.image).toBe(newer.index.image);
    expect(entry?.published).toEqual({ timestamp: 50, image });
  });

  test("a removal preserves the high-water mark, and a failed removal reverts the tombstone", () => {
    const { index } = uploadTree(world, OLD);
    const [published, place] = [{ timestamp: 7, image: index.image }, locationAt(world)];
    const failingRename = withFailingCalls(world, (call) => call.call === "rename" && call.from === "app");
    const remove = { kind: "remove", place, floor: published, stage: "r1" } as const;
    expect(resultCodeOf(runDiskRequest(failingRename, remove))).toBe("io");
    expect(restart(world).own).toMatchObject({ floor: null, published });
    expect(runDiskRequest(world, remove)).toMatchObject({ ok: true });
    expect(restart(world).own).toEqual({
      path: PATH,
      committed: null,
      missing: false,
      isOther: false,
      promised: null,
      floor: { ...published, removing: false },
      published,
    });
  });

  test("a removal does not delete a committed image whose state file is missing, which could look like a half-finished removal", () => {
    const { index } = uploadTree(world, OLD);
    editStateFile(world, "app.state", null);
    const floor = { timestamp: 7, image: index.image };
    expect(
      resultCodeOf(runDiskRequest(world, { kind: "remove", place: locationAt(world), floor, stage: "r1" })),
    ).toBe("state_changed");
    expect([...world.tree(world.roots.images).keys()]).toContain("group/app/file");
  });

  test("recovers a database that has no floor file, and writes one at the next commit", () => {
    uploadTree(world, OLD);
    editStateFile(world, "app.floor", null);
    expect(restart(world)).toMatchObject({ own: { published: null, committed: {} }, problems: [] });
    const { index } = uploadTree(world, NEW, { stage: "s2", mode: "replace" });
    expect(restart(world).own?.published?.image).toBe(index.image);
  });
});

describe("floor file encoding", () => {
  const removed = { timestamp: 5, image: OTHER, removing: true };
  const published = { timestamp: 9, image: "cd".repeat(32) as ImageId };

  test.each([
    { removed, published: null, treeTime: null, treeMillis: null },
    { removed: null, published, treeTime: null, treeMillis: null },
    { removed, published, treeTime: 1_700_000_000, treeMillis: 7 },
  ])("round-trips %j", (floor) => {
    expect(decodeFloor(encodeFloor(floor))).toEqual({ ok: true, value: floor });
  });

  test("uses the original file format when there is only a tombstone", () => {
    const hex = Buffer.from(
      encodeFloor({ removed, published: null, treeTime: null, treeMillis: null }),
    ).toString("hex");
    expect(hex).toBe(
      `a465696d6167655820${OTHER}6974696d657374616d70056872656d6f76696e67f565636865636b50d825a04805c8e69a2650b99d25b54748`,
    );
  });

  test("is rejected by the decoder when any single bit is flipped", () => {
    const bytes = encodeFloor({ removed, published, treeTime: null, treeMillis: null });
    for (let bit = 0; bit < bytes.length * 8; bit++) {
      const broken = Uint8Array.from(bytes);
      broken[bit >> 3] = (broken[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      expect(decodeFloor(broken).ok, `bit ${bit}`).toBe(false);
    }
  });
});
