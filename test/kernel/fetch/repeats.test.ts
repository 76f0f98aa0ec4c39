/**
 * Tests deduplication within an image: identical blocks are downloaded once and copied locally to their other
 * positions.
 */
import fc from "fast-check";
import { expect, test } from "vitest";
import type { Effect } from "../../../kernel/effect.ts";
import type { DiskValue } from "../../../kernel/storage/request.ts";
import { ringsOf } from "../../../kernel/index/equal-blocks.ts";
import { BLOCK_BYTES } from "../../../kernel/index/packed.ts";
import { imageOf, indexOf, promised, sentFrames, stageLacking } from "../rig.ts";

const IMAGE = imageOf(7);
const all = (count: number) => Array.from({ length: count }, (_, at) => at);

function offsetsAsked(effects: readonly Effect[]): readonly number[] {
  return sentFrames(effects, 2).flatMap((each) =>
    each.kind === "request" && each.request.type === "GetBlock"
      ? [(each.request.hint?.offset ?? 0) / BLOCK_BYTES]
      : [],
  );
}

/**
 * Starts a download whose stage is missing the given blocks. `rings` links identical blocks in the format of `ringsOf`.
 */
function fetching(count: number, missing: readonly number[], rings: readonly number[]) {
  const rig = promised(IMAGE);
  rig.done("load_index", { kind: "index", index: indexOf(IMAGE, count) });
  const stage = stageLacking(count, missing) as Extract<DiskValue, { kind: "stage" }>;
  return { rig, out: rig.done("prepare_stage", { ...stage, rings: Uint32Array.from(rings) }) };
}

const repeats = ({ rig }: ReturnType<typeof fetching>) =>
  rig.pending.flatMap(({ request }) => (request.kind === "repeat_blocks" ? [request] : []));

test("links each set of identical blocks into a ring in ascending order", () => {
  const contents = fc.array(fc.nat(5), { maxLength: 40 });
  fc.assert(
    fc.property(contents, (blocks) => {
      const index = indexOf(IMAGE, blocks.length);
      index.hashes.fill(0);
      for (const [at, content] of blocks.entries()) index.hashes[at * 32 + 31] = content;
      const expected = blocks.map((content, at) => {
        const next = blocks.indexOf(content, at + 1);
        return next < 0 ? blocks.indexOf(content) : next;
      });
      const rings = ringsOf(index);
      expect([...rings]).toEqual(new Set(blocks).size === blocks.length ? [] : expected);
    }),
  );
});

test("does not treat blocks with the same hash but different lengths as identical", () => {
  const index = indexOf(IMAGE, 2);
  index.hashes.fill(7);
  index.sizes[1] = BLOCK_BYTES + 5;
  expect([...ringsOf(index)]).toEqual([]);
});

test("requests one of several identical blocks and copies it to the other positions", () => {
  const fetched = fetching(4, all(4), [2, 1, 3, 0]); // Blocks 0, 2 and 3 are identical.
  expect(offsetsAsked(fetched.out)).toEqual([0, 1]);
  const { rig } = fetched;
  const [first] = sentFrames(fetched.out, 2).filter((each) => each.kind === "request");
  rig.respond(2, first!.id, { type: "GetBlock", data: new Uint8Array(BLOCK_BYTES) });
  rig.done("write_block");
  expect(repeats(fetched)).toMatchObject([
    { offsets: [0], counts: [2], to: { offsets: [2 * BLOCK_BYTES, 3 * BLOCK_BYTES] } },
  ]);
  rig.done("repeat_blocks");
  expect(rig.node.gc.transfer).toMatchObject({
    fetched: { blocks: 1 },
    reused: { bytes: 2 * BLOCK_BYTES, blocks: 2 },
  });
});

test("requests nothing when the stage already has an identical block", () => {
  const fetched = fetching(3, [0, 2], [1, 2, 0]);
  expect(offsetsAsked(fetched.out)).toEqual([]);
  expect(repeats(fetched)).toMatchObject([{ offsets: [BLOCK_BYTES], to: { offsets: [2 * BLOCK_BYTES, 0] } }]);
  fetched.rig.done("repeat_blocks");
  expect(fetched.rig.pending.map(({ request }) => request.kind)).toContain("commit");
});

test("requests duplicate blocks from the network when the stage's copy is corrupted", () => {
  const { rig } = fetching(3, [0, 2], [1, 2, 0]);
  const out = rig.disk("repeat_blocks", { ok: false, code: "block_hash_mismatch", detail: "/file" });
  expect(offsetsAsked(out)).toEqual([2, 0]);
});

test("splits many copies into batches and limits how many run concurrently", () => {
  const count = 1_000;
  const fetched = fetching(count, all(count).slice(1), [...all(count).slice(1), 0]);
  let places = 0;
  for (let [next] = repeats(fetched); next !== undefined; [next] = repeats(fetched)) {
    expect(repeats(fetched).length).toBeLessThanOrEqual(4);
    expect(next.to.offsets.length).toBeLessThanOrEqual(64);
    places += next.to.offsets.length;
    fetched.rig.done("repeat_blocks");
  }
  expect(places).toBe(count - 1);
  expect(fetched.rig.pending.map(({ request }) => request.kind)).toContain("commit");
});
