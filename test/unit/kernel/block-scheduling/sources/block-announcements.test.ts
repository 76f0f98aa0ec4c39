/** Tests when a download announces its blocks, and how it counts the announcements of its neighbours. */
import { expect, test } from "vitest";
import { takeDueAnnouncements } from "../../../../../kernel/block-scheduling/sources/block-announcements.ts";
import {
  countCopies,
  createNeighbours,
  newNeighbour,
  recordAnnouncement,
  removeNeighbour,
  retractBlock,
  selectNeighbours,
} from "../../../../../kernel/block-scheduling/sources/neighbours.ts";
import { indexOf, machineOf } from "../../node-rig.ts";
import { candidate, IMAGE, range, startFetching } from "../download-rig.ts";

function startAnnouncing(parts: number | null, responseMs = 1) {
  const uploader = parts === null ? [] : [candidate("c1", { part: { part: 0, parts } })];
  const rig = startFetching({ blocks: 64, sources: [...uploader, candidate("n1", { announces: true })] });
  rig.download.sources.get("n1")!.responseMs = responseMs;
  const store = (blocks: readonly number[], now: number, isBusy = false) => {
    rig.download.announcements.unannounced.push(...blocks);
    return takeDueAnnouncements(rig.download, 3, isBusy, now as never);
  };
  return { ...rig, store };
}
const toAll = (blocks: readonly number[]) => ({ byFollower: [blocks, blocks, blocks], nextAt: null });

test.each([
  [3, 1, 20],
  [4, 1, 4],
  [31, 1, 4],
  [32, 1, 0],
  [32, 26, 0],
  [63, 32, 25],
  [64, 32, 0],
])("delays %i further blocks at a response time of %i ms by %i ms", (count, responseMs, delayMs) => {
  const { store } = startAnnouncing(1, responseMs);
  expect([store([], 0), store([0], 0)]).toEqual([{ byFollower: [], nextAt: null }, toAll([0])]);
  if (delayMs > 0) expect(store(range(count), delayMs - 1)).toEqual({ byFollower: [], nextAt: delayMs });
  expect(store(delayMs > 0 ? [] : range(count), delayMs)).toEqual(toAll(range(count)));
});

test.each([
  [1, { byFollower: [[0, 1], [], [2]], nextAt: 4 }],
  [2, { byFollower: [[0, 1, 2], [0, 1], [2]], nextAt: 4 }],
  [3, toAll([0, 1, 2])],
  [null, toAll([0, 1, 2])],
])(
  "a busy server with one of %s shares announces each batch to that many followers",
  (parts, announcements) => {
    expect(startAnnouncing(parts).store([0, 1, 2], 0, true)).toEqual(announcements);
  },
);

test("announces a rare block to all followers once a neighbour has it, or after 250 ms", () => {
  const { store, announce } = startAnnouncing(1);
  store([0, 1], 5_000, true);
  announce("n1", [1]);
  expect(store([], 5_246, true)).toEqual({ ...toAll([1]), nextAt: 5_250 });
  expect(store([], 5_250, true)).toEqual(toAll([0]));
});

test.each([true, false])(
  "counts each block of each neighbour in this zone once (index known: %s)",
  (hasIndex) => {
    const neighbours = createNeighbours();
    for (const holder of ["n1", "n2", "far"]) neighbours.all.set(holder, newNeighbour(holder === "far"));
    if (hasIndex) countCopies(neighbours, indexOf(IMAGE, 18));
    for (const holder of ["n1", "far", "unknown"]) recordAnnouncement(neighbours, holder, { kind: "whole" });
    recordAnnouncement(neighbours, "n2", { kind: "blocks", blocks: [1, 1, 18, 900] });
    recordAnnouncement(neighbours, "n2", { kind: "bits", from: 8, bits: Uint8Array.of(128, 2) });
    if (!hasIndex) countCopies(neighbours, indexOf(IMAGE, 18));
    expect(neighbours.copies.join("")).toBe("121111111111111212");
    for (const holder of ["n2", "n2", "far", "unknown"]) retractBlock(neighbours, holder, 1);
    expect(neighbours.copies.join("")).toBe("111111111111111212");
    removeNeighbour(neighbours, "n1");
    expect([neighbours.copies.join(""), ...neighbours.all.keys()]).toEqual([
      "000000000000000101",
      "n2",
      "far",
    ]);
  },
);

test.each([
  [9, 2 ** 25, 8],
  [60, 2 ** 25, 6],
  [15, 2 ** 25 + 1, 14],
  [60, 2 ** 25 + 1, 14],
])("%i servers that download %i bytes have up to %i mutual neighbours", (count, bytes, most) => {
  const servers = range(count).map((at) => ({ machine: machineOf(at) }));
  const chosen = new Map(
    servers.map((self) => [
      self,
      selectNeighbours(
        self.machine,
        servers.filter((each) => each !== self),
        bytes,
      ),
    ]),
  );
  expect(Math.max(...Array.from(chosen.values(), ({ length }) => length))).toBe(most);
  expect([...chosen].every(([self, own]) => own.every((other) => chosen.get(other)!.includes(self)))).toBe(
    true,
  );
});
