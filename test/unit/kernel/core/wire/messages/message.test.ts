/**
 * Tests the encoding of frames and gossip packets against the protocol vectors, and the handling of invalid messages.
 */
import { readFileSync } from "node:fs";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { ImageId, MachineId, VPath } from "../../../../../../kernel/core/model/ids.ts";
import { decodeFrame, encodeFrame } from "../../../../../../kernel/core/wire/messages/frame-codec.ts";
import { TEXT_LENGTH_MAX, MTIMES_PER_RESPONSE } from "../../../../../../kernel/core/wire/limits.ts";
import type { Message } from "../../../../../../kernel/core/wire/messages/message-types.ts";
import { decodePacket, encodePacket } from "../../../../../../kernel/core/wire/packets/packet-codec.ts";

type Vector = { name: string; hex: string };
const read = (file: string) => JSON.parse(readFileSync(`test/support/vectors/${file}`, "utf8"));
const wire: { messages: Vector[]; decoding_tolerance: { cases: (Vector & { original: string })[] } } =
  read("wire.json");
const gossip: { packets: Vector[] } = read("gossip.json");
const bytes = (hex: string) => Uint8Array.from(Buffer.from(hex, "hex"));
const hexOf = (value: Uint8Array) => Buffer.from(value).toString("hex");

describe.each(wire.messages)("frame vector $name", ({ hex }) => {
  test("decodes and re-encodes to the same frame", () => {
    const decoded = decodeFrame(bytes(hex));
    if (!decoded.ok) throw new Error(`${decoded.code} ${decoded.detail}`);
    expect(hexOf(encodeFrame(decoded.message))).toBe(hex);
  });
});

describe.each(gossip.packets)("packet vector $name", ({ hex }) => {
  test("decodes and re-encodes to the same datagram", () => {
    const decoded = decodePacket(bytes(hex));
    if (!decoded.ok) throw new Error(decoded.code);
    expect(hexOf(encodePacket(decoded.value))).toBe(hex);
    expect(decodePacket(bytes(`${hex}ff00`))).toEqual(decoded);
  });
});

const TIMES_REQUEST = { type: "GetTimes", image: "ab".repeat(32) as ImageId, path: "/a/b" as VPath } as const;

test.each<Message>([
  { kind: "request", id: 1, request: { ...TIMES_REQUEST, from: 65_536 } },
  { kind: "response", id: 1, response: { type: "GetTimes", data: Uint8Array.of(1, 2, 3, 4) } },
  { kind: "response", id: 1, response: { type: "GetTimes", data: null } },
])("round-trips a GetTimes message", (message) => {
  expect(decodeFrame(encodeFrame(message))).toEqual({ ok: true, message });
});

test("the frame decoder rejects a `GetTimes` request that starts beyond the largest possible index, and a response with too many times", () => {
  const data = new Uint8Array(8 * (MTIMES_PER_RESPONSE + 1));
  for (const message of [
    { kind: "request", id: 1, request: { ...TIMES_REQUEST, from: 2_000_000 } },
    { kind: "response", id: 1, response: { type: "GetTimes", data } },
  ] as const)
    expect(decodeFrame(encodeFrame(message))).toMatchObject({ ok: false, code: "bad_field" });
});

/** Encodings that 0.6.12 accepts but no implementation sends, with the reason why we reject each. */
const REFUSED_ON_PURPOSE: ReadonlyMap<string, string> = new Map([
  ["self-describe tag in front", "the validator rejects all tags"],
  ["struct given as array", "field positions are not part of the protocol"],
  ["member names as integers", "field positions are not part of the protocol"],
  ["block data as array of integers", "it needs nine times the memory of a byte string"],
  ["image id of another length", "an id is 32 bytes; an empty one crashes 0.6.12"],
  ["path with doubled slash", "no other server can rebuild the signed text"],
  ["path with trailing slash", "no other server can rebuild the signed text"],
  ["path with . component", "no other server can rebuild the signed text"],
]);

test.each(wire.decoding_tolerance.cases)(
  "the decoder accepts the non-canonical frame $name only if 0.6.12 does ($original) and we do not reject it on purpose",
  ({ name, hex, original }) => {
    const want = original === "accept" && !REFUSED_ON_PURPOSE.has(name);
    expect(`${name}: ${decodeFrame(bytes(hex)).ok}`).toBe(`${name}: ${want}`);
  },
);

test("every frame that this suite lists as rejected on purpose is one that 0.6.12 accepts", () => {
  const accepted = wire.decoding_tolerance.cases.filter(({ original }) => original === "accept");
  expect(accepted.map(({ name }) => name)).toEqual(expect.arrayContaining([...REFUSED_ON_PURPOSE.keys()]));
});

test("reports the ID of an invalid request so that it can receive an error response", () => {
  const getBaseDir = "84016a4765744261736544697209a1647061746863";
  for (const path of ["2f612f2e2e", "61", "2f612f2f62", "2f", "2f612f"]) {
    const hex = `${getBaseDir.slice(0, -1)}${(path.length / 2).toString(16)}${path}`;
    expect(decodeFrame(bytes(hex))).toMatchObject({
      ok: false,
      code: "bad_path",
      about: { kind: "request", id: 9 },
    });
  }
});

test("reports the ID of an invalid response so that its pending request fails", () => {
  expect(decodeFrame(bytes("840268476574426c6f636b08a0"))).toMatchObject({
    about: { kind: "response", id: 8 },
  });
});

test("a string that is truncated during decoding does not keep the long original in memory", () => {
  setFlagsFromString("--expose-gc");
  const collect: () => void = runInNewContext("gc");
  const retainedBytes = (): number => {
    collect();
    const { heapUsed, external } = process.memoryUsage();
    return heapUsed + external;
  };
  const long = 8 * 1024 * 1024;
  const machine = "ab".repeat(16) as MachineId;
  const image = "ab".repeat(32) as ImageId;
  const messages = (text: string): readonly Message[] => [
    { kind: "response", id: 1, response: { type: "Error", text } },
    {
      kind: "response",
      id: 1,
      response: { type: "GetIndexAt", data: null, hosts: new Map([[machine, text]]) },
    },
    {
      kind: "notification",
      notification: {
        type: "ReceivedImage",
        image,
        path: "/a/b" as VPath,
        machine,
        hostname: text,
        forwarded: true,
      },
    },
  ];
  const frames = messages("n".repeat(long)).map(encodeFrame);
  const before = retainedBytes();
  const decoded = frames.map((frame) => decodeFrame(frame));
  const after = retainedBytes();
  expect(decoded).toEqual(messages("n".repeat(TEXT_LENGTH_MAX)).map((message) => ({ ok: true, message })));
  expect(after - before).toBeLessThan(long);
});

test("rejects an upload with more than 16 signatures", () => {
  const one = wire.messages.find(({ name }) => name === "AppendDir request")?.hex ?? "";
  const start = one.lastIndexOf("81826b7373682d");
  const entry = one.slice(start + 2);
  expect(decodeFrame(bytes(`${one.slice(0, start)}90${entry.repeat(16)}`)).ok).toBe(true);
  expect(decodeFrame(bytes(`${one.slice(0, start)}91${entry.repeat(17)}`))).toMatchObject({
    ok: false,
    code: "too_many_signatures",
  });
});

test("never throws on a corrupted or truncated message", async () => {
  const corrupted = fc
    .tuple(fc.constantFrom(...wire.messages, ...gossip.packets), fc.nat(), fc.nat(255), fc.nat(255))
    .map(([{ hex }, at, value, cut]) => {
      const changed = bytes(hex);
      changed[at % changed.length] = value;
      return cut < 200 ? changed : changed.slice(0, at % changed.length);
    });
  let read = 0;
  await fc.assert(
    fc.property(corrupted, (input) => {
      if (decodeFrame(input).ok) read += 1;
      if (decodePacket(input).ok) read += 1;
    }),
    { numRuns: 3000 },
  );
  expect(read).toBeGreaterThan(100);
});
