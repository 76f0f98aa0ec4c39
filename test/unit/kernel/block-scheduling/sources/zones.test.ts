/** Tests zone-aware neighbour selection, which lets each block enter a zone only once. */
import { expect, test } from "vitest";
import { NEIGHBOURS_MAX } from "../../../../../kernel/block-scheduling/sources/neighbours.ts";
import { pieceAt, pieceLayoutOf } from "../../../../../kernel/block-scheduling/sources/image-shares.ts";
import { selectZoneNeighbours } from "../../../../../kernel/block-scheduling/sources/zones.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../../../../kernel/core/index/packed.ts";
import { keyedPrng, nextUint32 } from "../../../../../kernel/core/base/prng.ts";
import { decodePacket, encodePacket } from "../../../../../kernel/core/wire/packets/packet-codec.ts";
import type { MachineId } from "../../../../../kernel/core/model/ids.ts";
import { machineOf, EMPTY_GOSSIP } from "../../node-rig.ts";

const BLOCK_COUNT = 3_052;
const INDEX = { blockCount: BLOCK_COUNT, totalBytes: BLOCK_COUNT * BLOCK_BYTES } as PackedIndex;
const stream = keyedPrng("zones");
const servers = Array.from({ length: 90 }, (_, at) => ({
  machine: Array.from({ length: 4 }, () => nextUint32(stream).toString(16).padStart(8, "0")).join(
    "",
  ) as MachineId,
  zone: ["a", "b", null][at % 3] ?? null,
}));

test("servers choose their neighbours so that each zone requests each block from other zones exactly once", () => {
  for (const zone of ["a", "b", null]) {
    const requestCounts = new Uint8Array(BLOCK_COUNT);
    for (const self of servers.filter((each) => each.zone === zone)) {
      const others = servers.filter((each) => each !== self);
      const { near, far, part } = selectZoneNeighbours(self, others, 2 ** 30);
      expect(near.length).toBeGreaterThan(NEIGHBOURS_MAX / 2);
      expect(near.every((each) => each.zone === zone)).toBe(true);
      expect(far).toHaveLength(6);
      expect(far.some((each) => each.zone === zone)).toBe(false);
      const pieces = pieceLayoutOf(INDEX, part);
      for (let at = 0; ; at++) {
        const first = pieceAt(pieces, at);
        if (first === null) break;
        for (let block = first; block < Math.min(BLOCK_COUNT, first + pieces.blocks); block++)
          requestCounts[block] = (requestCounts[block] ?? 0) + 1;
      }
    }
    expect(requestCounts.every((count) => count === 1)).toBe(true);
  }
});

test("a server selects no neighbours from other zones when no zones are configured", () => {
  const [self, ...others] = servers.map(({ machine }) => ({ machine, zone: null }));
  if (self === undefined) throw new Error("the server list must not be empty");
  expect(selectZoneNeighbours(self, others, 2 ** 30)).toMatchObject({ far: [], part: null });
});

test("compares zone names case-insensitively", () => {
  const others = servers.slice(1).map(({ machine }) => ({ machine, zone: "frankfurt" }));
  const self = { machine: machineOf(99), zone: "Frankfurt" };
  expect(selectZoneNeighbours(self, others, 2 ** 30)).toMatchObject({ far: [], part: null });
});

test("a gossip packet carries the sender's zone name, which the decoder discards if it has invalid characters", () => {
  const packet = { machine: machineOf(1), yourConfig: null, message: EMPTY_GOSSIP };
  expect(decodePacket(encodePacket({ ...packet, zone: "eu-1" }))).toMatchObject({
    ok: true,
    value: { zone: "eu-1" },
  });
  const other = decodePacket(encodePacket({ ...packet, zone: "a\u001b[31m" }));
  expect(other.ok && "zone" in other.value).toBe(false);
});
