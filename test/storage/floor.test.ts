/**
 * Tests the high-water mark in `NAME.floor`: a commit writes it, it outlives the state file, and it never decreases.
 */
import { describe, expect, test } from "vitest";
import type { ImageId } from "../../kernel/ids.ts";
import * as calls from "../../kernel/storage/calls.ts";
import type { FoundImage } from "../../kernel/storage/request.ts";
import { bytesOf, type ByteString } from "../../kernel/text.ts";
import { decodeFloor, encodeFloor } from "../../kernel/wire/floor-file.ts";
import {
  codeOf,
  failing,
  fileName,
  freshWorld,
  inFolder,
  PATH,
  placeAt,
  put,
  restarted,
  run,
  stateOf,
  type World,
  worlds,
} from "./world.ts";

const [OLD, NEW] = [{ file: "old ".repeat(90) }, { file: "new ".repeat(99) }];
const OTHER = "ab".repeat(32) as ImageId;

function start(world: World, tag = "r1"): { own: FoundImage | undefined; problems: readonly string[] } {
  const { found, problems } = restarted(world, tag);
  return { own: found.find(({ path }) => path === PATH), problems };
}

/** Writes a file in the state directory as an operator would, or deletes it if `bytes` is null. */
function hand(world: World, name: string, bytes: Uint8Array | null): void {
  inFolder(world, world.roots.db, "signatures/key/group", function* (dir) {
    if (bytes === null) yield* calls.unlink(dir, fileName(name));
    else yield* calls.durableReplace(dir, fileName(name), bytes, "hand");
  });
}

describe.each(worlds)("$world", ({ make }) => {
  const world = freshWorld(make);

  test("a commit writes the high-water mark, and a newer commit raises it", () => {
    const old = put(world, OLD);
    expect(start(world).own?.published).toEqual({ timestamp: 7, image: old.index.image });
    const young = put(world, NEW, { stage: "s2", mode: "replace" });
    const { own, problems } = start(world);
    expect(own).toMatchObject({ published: { timestamp: 8, image: young.index.image }, floor: null });
    expect(problems).toEqual([]);
  });

  test.each([
    ["lost", null],
    ["corrupted", bytesOf("x" as ByteString)],
  ] as const)("keeps the high-water mark and reports no image when the state file is %s", (_, bytes) => {
    const { index } = put(world, OLD);
    hand(world, "app.state", bytes);
    const { own } = start(world);
    expect(own).toMatchObject({
      committed: null,
      promised: null,
      published: { timestamp: 7, image: index.image },
    });
    expect(start(world, "r2").own).toEqual(own);
  });

  test("a new signature raises the high-water mark, and committing an older image does not lower it", () => {
    const { index } = put(world, OLD);
    const { image } = index;
    run(world, { kind: "put_state", place: placeAt(world), state: stateOf(image, 50), supersedes: null });
    expect(start(world).own?.published).toEqual({ timestamp: 50, image });
    hand(world, "app.state", null); // otherwise the older image would be rejected
    const young = put(world, NEW, { stage: "s2", mode: "replace" });
    const { own } = start(world);
    expect(own?.committed?.image).toBe(young.index.image);
    expect(own?.published).toEqual({ timestamp: 50, image });
  });

  test("a removal preserves the high-water mark, and a failed removal reverts the tombstone", () => {
    const { index } = put(world, OLD);
    const [published, place] = [{ timestamp: 7, image: index.image }, placeAt(world)];
    const stuck = failing(world, (call) => call.call === "rename" && call.from === "app");
    const remove = { kind: "remove", place, floor: published, stage: "r1" } as const;
    expect(codeOf(run(stuck, remove))).toBe("io");
    expect(start(world).own).toMatchObject({ floor: null, published });
    expect(run(world, remove)).toMatchObject({ ok: true });
    expect(start(world).own).toEqual({
      path: PATH,
      committed: null,
      missing: false,
      isOther: false,
      promised: null,
      floor: { ...published, removing: false },
      published,
    });
  });

  test("does not mistake a published image without a state file for a half-finished removal", () => {
    const { index } = put(world, OLD);
    hand(world, "app.state", null);
    const floor = { timestamp: 7, image: index.image };
    expect(codeOf(run(world, { kind: "remove", place: placeAt(world), floor, stage: "r1" }))).toBe(
      "state_changed",
    );
    expect([...world.tree(world.roots.images).keys()]).toContain("group/app/file");
  });

  test("recovers a database that has no floor file, and writes one at the next commit", () => {
    put(world, OLD);
    hand(world, "app.floor", null);
    expect(start(world)).toMatchObject({ own: { published: null, committed: {} }, problems: [] });
    const { index } = put(world, NEW, { stage: "s2", mode: "replace" });
    expect(start(world).own?.published?.image).toBe(index.image);
  });
});

describe("floor file encoding", () => {
  const removed = { timestamp: 5, image: OTHER, removing: true };
  const published = { timestamp: 9, image: "cd".repeat(32) as ImageId };

  test.each([
    { removed, published: null, treeTime: null },
    { removed: null, published, treeTime: null },
    { removed, published, treeTime: 1_700_000_000 },
  ])("round-trips %j", (floor) => {
    expect(decodeFloor(encodeFloor(floor))).toEqual({ ok: true, value: floor });
  });

  test("encodes a floor that has only a tombstone in the original format", () => {
    const hex = Buffer.from(encodeFloor({ removed, published: null, treeTime: null })).toString("hex");
    expect(hex).toBe(
      `a465696d6167655820${OTHER}6974696d657374616d70056872656d6f76696e67f565636865636b50d825a04805c8e69a2650b99d25b54748`,
    );
  });

  test("detects any single flipped bit", () => {
    const bytes = encodeFloor({ removed, published, treeTime: null });
    for (let bit = 0; bit < bytes.length * 8; bit++) {
      const broken = Uint8Array.from(bytes);
      broken[bit >> 3] = (broken[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      expect(decodeFloor(broken).ok, `bit ${bit}`).toBe(false);
    }
  });
});
