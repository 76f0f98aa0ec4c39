/**
 * Tests the packet cache, which skips decoding a message that it has seen before and must return the same result as the
 * decoder.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { FEATURES } from "../../../../../../kernel/core/features/feature.ts";
import type { Digest, ImageId } from "../../../../../../kernel/core/model/ids.ts";
import { keyedPrng, nextUint32 } from "../../../../../../kernel/core/base/prng.ts";
import { toHex } from "../../../../../../kernel/core/base/text.ts";
import {
  decodePacketCached,
  hashBytesFrom,
} from "../../../../../../kernel/core/wire/packets/decode-cache.ts";
import { decodePacket, encodePacket } from "../../../../../../kernel/core/wire/packets/packet-codec.ts";
import { machineOf, EMPTY_GOSSIP, pathOf } from "../../../node-rig.ts";

const OWN_CONFIG = "c0".repeat(32) as Digest;
const MESSAGES = [
  EMPTY_GOSSIP,
  { ...EMPTY_GOSSIP, watching: [pathOf("x")] },
  { type: "CompleteAck", path: pathOf("x") },
] as const;

const digest = fc.uint8Array({ minLength: 32, maxLength: 32 }).map((bytes) => toHex(bytes) as Digest);

test("the gossip packet cache returns the same result as uncached decoding, even for corrupted or truncated packets", async () => {
  const packet = fc
    .record({
      machine: fc.integer({ min: 0, max: 3 }).map(machineOf),
      yourConfig: fc.oneof(fc.constant(null), fc.constant(OWN_CONFIG), digest),
      message: fc.constantFrom(...MESSAGES),
      more: fc.constantFrom(
        {},
        { features: FEATURES },
        { ask: "0123456789abcdef" },
        { zone: "north" },
        { features: FEATURES, zone: "south" },
        { features: FEATURES, ask: "0123456789abcdef" },
      ),
    })
    .map(({ more, ...packet }) => ({ ...packet, ...more }))
    .map(encodePacket);
  const change = fc.oneof(
    fc.constant((bytes: Uint8Array) => bytes),
    fc.tuple(fc.nat(), fc.integer({ min: 1, max: 255 })).map(
      ([at, by]) =>
        (bytes: Uint8Array) =>
          bytes.with(at % bytes.length, (bytes[at % bytes.length] ?? 0) ^ by),
    ),
    fc.nat().map((at) => (bytes: Uint8Array) => bytes.slice(0, at % bytes.length)),
    fc.uint8Array({ maxLength: 3 }).map((more) => (bytes: Uint8Array) => Uint8Array.of(...bytes, ...more)),
  );
  let accepted = 0;
  await fc.assert(
    fc.property(fc.array(fc.tuple(packet, change), { maxLength: 8 }), (all) => {
      for (const [bytes, changed] of all) {
        const sent = changed(bytes);
        const read = decodePacketCached(sent, machineOf(1), OWN_CONFIG);
        expect(read).toEqual(decodePacket(sent));
        if (read.ok) accepted += 1;
      }
    }),
    { numRuns: 500 },
  );
  expect(accepted).toBeGreaterThan(500);
});

test.each([{}, { features: FEATURES }, { zone: "north" }, { features: FEATURES, zone: "north" }])(
  "the gossip packet cache decodes the same message from two servers only once when the packets have the extra fields %j",
  (more) => {
    const [first, second] = [1, 2].map((each) => {
      const sent = { machine: machineOf(each), yourConfig: OWN_CONFIG, message: EMPTY_GOSSIP, ...more };
      const read = decodePacketCached(encodePacket(sent), null, OWN_CONFIG);
      expect(read).toMatchObject({ ok: true, value: { machine: sent.machine, ...more } });
      return read.ok && read.value.message;
    });
    expect(second).toBe(first);
  },
);

test("the gossip packet cache does not confuse two messages whose checksums collide", () => {
  const byChecksum = new Map<number, Uint8Array>();
  const headless = encodePacket({ machine: machineOf(1), yourConfig: null, message: EMPTY_GOSSIP });
  const from = headless.indexOf(0xf6) + 1;
  let pair: readonly Uint8Array[] = [];
  const prng = keyedPrng("familiar");
  // A 32-bit checksum collides after about 80,000 messages.
  for (let n = 0; n < 1_000_000 && pair.length === 0; n++) {
    const word = nextUint32(prng).toString(16).padStart(8, "0");
    const image = word.repeat(8) as ImageId;
    const message = { type: "Complete", path: pathOf("x"), image } as const;
    const bytes = encodePacket({ machine: machineOf(1), yourConfig: null, message });
    const before = byChecksum.get(hashBytesFrom(bytes, from));
    if (before === undefined) byChecksum.set(hashBytesFrom(bytes, from), bytes);
    else pair = [before, bytes, before];
  }
  expect(pair).not.toEqual([]);
  for (const bytes of pair) expect(decodePacketCached(bytes, null, OWN_CONFIG)).toEqual(decodePacket(bytes));
});

test("the gossip packet cache reuses a decoded message for another sender, but returns that sender's machine ID", () => {
  const gossipMessage = { ...EMPTY_GOSSIP, baseDirs: new Map([[pathOf("once"), OWN_CONFIG]]) };
  const [one, other] = [1, 2].map((at) =>
    decodePacketCached(
      encodePacket({
        machine: machineOf(at),
        yourConfig: OWN_CONFIG,
        message: gossipMessage,
        features: FEATURES,
      }),
      null,
      OWN_CONFIG,
    ),
  );
  if (one?.ok !== true || other?.ok !== true) throw new Error("both packets must decode");
  expect(other.value.message).toBe(one.value.message);
  expect(other.value.features).toEqual(FEATURES);
  expect([one.value.machine, other.value.machine]).toEqual([machineOf(1), machineOf(2)]);
});
