/** Tests which ranges each round of a block delta examines, and where it searches for them in the old version. */
import { expect, test } from "vitest";
import {
  addAlignment,
  type BlockPlan,
  gapsOf,
  planSearches,
  recordMatches,
} from "../../../../../kernel/block-scheduling/deltas/block-plan.ts";
import { ROUNDS, selectRelatedBlocks } from "../../../../../kernel/block-scheduling/deltas/rounds.ts";
import { range } from "../download-rig.ts";

const planOf = (fields: object = {}) =>
  ({
    block: 0,
    entry: 1,
    file: "/new",
    offset: 0,
    length: 32_768,
    alignments: [],
    anchors: [],
    copies: [],
    ...fields,
  }) as BlockPlan;
const old = (offset: number, file = "/old") => ({ file, offset });
const copy = (start: number, end: number, offset: number, file = "/old") => ({ start, end, file, offset });

test.each([
  [255, true, [], ""],
  [256, true, [], "fine"],
  [2_047, true, [], "fine"],
  [2_048, true, [], "coarse fine"],
  [4_096, true, [], "coarse fine"],
  [4_097, true, [0, 4_098], "coarse probe"],
  [4_097, true, [4_097], "coarse probe fine"],
  [2_048, false, [], "probe"],
])(
  "a gap of %i bytes (aligned: %s, anchors: %j) takes part in the rounds '%s'",
  (length, isAligned, anchors, rounds) => {
    const plans = [planOf({ length, anchors, alignments: isAligned ? [old(0)] : [] })];
    expect(
      (["coarse", "probe", "fine"] as const)
        .filter((name) => ROUNDS[name].select(plans).length > 0)
        .join(" "),
    ).toBe(rounds);
  },
);

test("the first round samples every large block, and one small block per 4 KiB", () => {
  const plans = [255, 256, 2_048, 4_096, 2_048, 4_095].map((length, block) => planOf({ length, block }));
  expect(ROUNDS.locate.select(plans).map(({ plan }) => plan.block)).toEqual([1, 3, 4]);
});

test("a block keeps its first twelve distinct alignments", () => {
  const plan = planOf();
  const distinct = [old(0, "/other"), ...range(12).map((offset) => old(offset))];
  for (const { file, offset } of distinct.flatMap((each) => [each, each]))
    addAlignment(plan, file as never, offset);
  expect(plan.alignments).toEqual(distinct.slice(0, 12));
});

test.each([
  ["adds a margin on both sides", { alignments: [old(500)] }, [[490, 120]]],
  ["starts within the file", { alignments: [old(-50)] }, [[0, 60]]],
  ["omits a window before the file", { alignments: [old(-110)] }, []],
  ["merges windows that touch", { alignments: [old(500), old(620), old(380)] }, [[370, 360]]],
  [
    "separates other windows",
    { alignments: [old(500), old(621), old(379), old(500, "/other")] },
    [
      [490, 120],
      [611, 120],
      [369, 120],
      [490, 120],
    ],
  ],
  [
    "continues the adjacent copies first",
    { alignments: [old(0)], copies: [copy(0, 10, 300), copy(10, 20, 510), copy(80, 100, 980)] },
    [
      [510, 80],
      [910, 80],
      [10, 80],
    ],
  ],
  [
    "reads at most 16 windows, which may still grow",
    { alignments: [...range(17).map((at) => old(10 + at * 200)), old(20)] },
    range(16).map((at) => [at * 200, at === 0 ? 130 : 120]),
  ],
  [
    "reads at most 128 KiB",
    { length: 65_516, alignments: [old(100_010), old(67_242), old(132_778), old(132_779)] },
    [[67_232, 131_072]],
  ],
])("a search %s", (_, fields, windows) => {
  const [search] = planSearches(gapsOf(planOf({ length: 100, ...fields })), 10);
  expect(search!.windows.map(({ offset, length }) => [offset, length])).toEqual(windows);
});

test.each([
  ["merges consecutive pieces, including a short last one", [1, 1, 1], [0, 256, 344], [copy(0, 600, 1_000)]],
  ["separates pieces at other offsets", [1, 1, 0], [0, 257, 0], [copy(0, 256, 1_000), copy(256, 512, 1_257)]],
  [
    "separates pieces in other files",
    [1, 2, 0],
    [0, 256, 0],
    [copy(0, 256, 1_000), copy(256, 512, 1_256, "/other")],
  ],
  ["leaves a gap for an inserted piece", [1, 0, 1], [0, 0, 88], [copy(0, 256, 1_000), copy(512, 600, 1_256)]],
])("a plan %s", (_, windows, offsets, copies) => {
  const plan = planOf({ length: 600, alignments: [old(1_000), old(1_000, "/other")] });
  recordMatches(planSearches(gapsOf(plan), 0), 256, { windows, offsets } as never);
  expect(plan.copies).toEqual(copies);
});

/** Concludes a first round that has found only block 2, shifted by 5 bytes. */
function selectRelated(count: number, basis: object, others: object = {}) {
  const plans = range(count).map((block) =>
    planOf({
      block,
      offset: block * 100,
      ...(block === 2 ? { anchors: [1], alignments: [old(205)] } : others),
    }),
  );
  return selectRelatedBlocks(
    { firstExtents: new Map(), ...basis } as never,
    plans,
    plans.flatMap(gapsOf),
    new Map(),
  );
}

test.each([
  ["all blocks if one in eight is found", 8, {}, {}, range(8)],
  ["only adjacent blocks if fewer are found", 9, {}, {}, [1, 2, 3]],
  ["no adjacent block of another file", 9, {}, { entry: 2 }, [2]],
  ["no small block because of a large one", 4, {}, { entry: 2, length: 300 }, [2]],
  ["all blocks if the basis is partial", 9, { isPartial: true }, {}, range(9)],
  ["256 blocks on either side if the basis is sparse", 300, { isSparse: true }, {}, range(259)],
])("further rounds examine %s", (_, count, basis, fields, blocks) => {
  expect(selectRelated(count, basis, fields).map(({ block }) => block)).toEqual(blocks);
});

test.each([
  [{}, []],
  [{ isPartial: true }, [old(300, "/new")]],
  [{ firstExtents: new Map([["/new", 0]]) }, [old(300, "/new")]],
])(
  "a block takes its neighbour's shift, and its own position if the old version may have its file (%#)",
  (basis, own) => {
    expect(selectRelated(4, basis)[3]!.alignments).toEqual([old(305), ...own]);
  },
);
