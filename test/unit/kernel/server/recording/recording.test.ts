/** Tests that a recording preserves plain data, omits file contents and keys, and rejects corrupt input. */
import { expect, test } from "vitest";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import type { Event } from "../../../../../kernel/boundary/event.ts";
import { ProblemMap } from "../../../../../kernel/boundary/status/problem-catalog.ts";
import type { ConnId, Now } from "../../../../../kernel/core/model/ids.ts";
import { encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import { createRecordingDecoder } from "../../../../../kernel/server/recording/decoder.ts";
import { hashEffects } from "../../../../../kernel/server/recording/effect-digest.ts";
import {
  ValueTooLargeError,
  createRecordingEncoder,
} from "../../../../../kernel/server/recording/encoder.ts";
import { payloadBuffersOf } from "../../../../../kernel/server/recording/payload-buffers.ts";
import { findPayloadRange } from "../../../../../kernel/server/recording/payload-ranges.ts";
import {
  createItemWriter,
  createRecordingReadState,
  readItems,
} from "../../../../../kernel/server/recording/recording.ts";
import { TYPED_ARRAYS, TYPE_TAG } from "../../../../../kernel/server/recording/type-tags.ts";
import type { NodeState } from "../../../../../kernel/server/state/node-state.ts";
import type { PublicKey } from "../../../../../kernel/signatures/public-key.ts";
import { addressOf } from "../../node-rig.ts";

const NOW = { mono: 5, wall: 9 } as Now;
const filled = (length: number, value = 7): Uint8Array => new Uint8Array(length).fill(value);
const decode = (bytes: Uint8Array): unknown =>
  createRecordingDecoder(bytes, { constants: [], index: () => null }).value();

function encode(value: unknown, bytesMax = Infinity): Uint8Array {
  const encoder = createRecordingEncoder({
    constants: [],
    rename: (text) => text,
    isContent: () => false,
    index() {},
  });
  encoder.value(value, bytesMax);
  return encoder.take();
}

test("round-trips every kind of value, and rejects each truncation", () => {
  const numbers = [0, -0, -1, 127, 128, 2 ** 53 - 1, 2 ** 53, 0.5, -Infinity];
  const texts = ["", "\xff", "a\u0100", ..."/09:`afg".split("").map((digit) => digit.padStart(32, "1"))];
  const shapes = [{}, { a: 1 }, { a: 1, b: 2 }, { a: 1, c: 2 }, { a: 3, b: 4 }, { hashes: 1, image: 2 }];
  const arrays = TYPED_ARRAYS.map((type) => new type([1, 2, 3]).subarray(1));
  const value = [
    numbers,
    shapes,
    arrays,
    new Map([[null, undefined]]),
    new Set([true, false]),
    new ProblemMap(),
    texts,
  ];
  const bytes = encode(value);
  expect(decode(bytes)).toStrictEqual(value);
  for (const length of bytes.keys())
    expect(() => decode(bytes.subarray(0, length))).toThrow("ends in the middle");
});

test.each([
  ["hexadecimal text", "09af".repeat(8), 18],
  ["one-byte text", "\xff", 3],
  ["a small number", 127, 2],
  ["a repeated text", ["abc", "abc"], 9],
  ["a repeated shape", [{ a: null }, { a: null }], 11],
  ["text beyond the initial buffer", "a".repeat(70_000), 70_004],
  ["wide text beyond the initial buffer", "\u0101".repeat(35_000), 70_004],
])("encodes %s compactly, and enforces the size limit exactly", (_, value, size) => {
  expect(decode(encode(value, size))).toEqual(value);
  expect(() => encode(value, size - 1)).toThrow(ValueTooLargeError);
});

test.each([() => 1, /a/, new Float32Array(1)])(
  "refuses to encode %o, which could not be decoded",
  (value) => {
    expect(() => encode(value)).toThrow("invariant broken");
  },
);

test.each([
  ["too large", [TYPE_TAG.varint, ...filled(8, 255), 1]],
  ["not 8 bytes", [TYPE_TAG.float, 1, 0]],
  ["not a string", [99]],
  ["missing value", [TYPE_TAG.objectRef, 0]],
  ["numeric array", [TYPE_TAG.numbers, 99, 0]],
  ["numeric array", [TYPE_TAG.numbers, 1, 1, 0]],
  ["ends in the middle", [TYPE_TAG.numbers, 0, 2, 0]],
  ["ends in the middle", [TYPE_TAG.hex, 2, 0]],
  ["maximum message size", [TYPE_TAG.zeros, 129, 128, 128, 128, 4]],
  ["index a is missing", [TYPE_TAG.index, ...encode("a")]],
  ["invalid name", [TYPE_TAG.newShape, 1, ...encode("__proto__"), 1]],
])("rejects corrupt data: %s (%#)", (message, bytes) => {
  expect(() => decode(Uint8Array.from(bytes))).toThrow(message);
});

test("replays events with zeros for their payloads, even if the wall clock goes back", () => {
  const frame = (data: Uint8Array) => ({
    kind: "frame",
    conn: 2,
    bytes: Uint8Array.from(encodeFrame({ kind: "response", id: 1, response: { type: "GetBlock", data } })),
  });
  const disk = (value: object) => ({ kind: "disk_done", op: 3, result: { ok: true, value } });
  const datagram = { kind: "datagram", from: addressOf(1), bytes: filled(300) };
  const items = (fill: number) =>
    [
      ...[0, 23, 24, 256].map((length) => frame(filled(length, fill))),
      ...["bytes", "difference"].map((kind) => disk({ kind, bytes: filled(3, fill) })),
      ...["compressed", "decompressed"].flatMap((kind) =>
        [null, filled(3, fill)].map((bytes) => ({ kind, op: 4, bytes })),
      ),
      disk({ kind: "done" }),
      disk({ kind: "done", foreign: "a" }),
      disk({ kind: "done", hadNoTree: true }),
      datagram,
      { ...datagram, seal: { count: 1 } },
      { kind: "sent", conn: 2 },
    ].map((event, nth) => ({
      kind: "event",
      event: event as Event,
      now: { mono: nth, wall: (nth % 3) * 5 } as Now,
    }));
  const writer = createItemWriter(() => {});
  for (const { event, now } of items(7)) {
    writer.event(event, now, event.kind === "frame" ? 30 : 999);
    expect(() => writer.event(frame(filled(1)) as Event, NOW, 5)).toThrow(ValueTooLargeError);
  }
  writer.ended({ error: "a", at: "b" });
  expect([...readItems(writer.take(), createRecordingReadState())]).toEqual([
    ...items(0),
    { kind: "ended", error: "a", at: "b" },
  ]);
});

test.each([
  ["a byte string", "\x42ab.", 19, 21],
  ["a text string", "\x62ab", 19, 21],
  ["a list", "\x82ab.", 11, 22],
  ["a string of indefinite length", "\x5fab.", 11, 22],
  ["a truncated string", "\x43ab", 11, 21],
])("omits all possible file contents of a response whose data is %s", (_, data, from, to) => {
  const range = (head: string) => findPayloadRange(Buffer.from(`\x84${head}\x01\xa1ddata${data}`, "latin1"));
  expect(["\x02hGetBlock", "\x01hGetBlock", "\x02hGetTimes"].map(range)).toEqual([{ from, to }, null, null]);
});

test("gives a key the same pseudonym in the key ring and in frames, and omits its comment", () => {
  const key = "6b".repeat(32) as PublicKey;
  const frameWith = (hex: string): Uint8Array =>
    Uint8Array.from(Buffer.from(`840164566f7465${`5820${hex}`.repeat(2)}`, "hex"));
  const [writer, bytes] = [createItemWriter(() => {}), frameWith(key)];
  const keys = { master: [key], named: new Map(), ending: [], comments: new Map([[key, "laptop"]]) };
  writer.event({ kind: "keys_changed", keys }, NOW, 999);
  writer.event({ kind: "frame", conn: 2 as ConnId, bytes }, NOW, 999);
  const recording = writer.take();
  const [ring, frame] = readItems(recording, createRecordingReadState());
  expect(Buffer.from(recording).toString("latin1")).not.toMatch(/kkkk|laptop/);
  expect(frame).toMatchObject({ event: { bytes: frameWith(/[\da-f]{64}/.exec(JSON.stringify(ring))![0]) } });
  expect(bytes).toEqual(frameWith(key));
});

test("finds file contents and index texts wherever a server holds them", () => {
  const buffers: Uint8Array[] = [];
  const next = (): Uint8Array => buffers[buffers.push(filled(buffers.length)) - 1]!;
  const write = () => ({ kind: "write", stream: { bytes: next() } });
  const held = [
    { request: { bytes: next() }, purpose: write() },
    { request: {}, purpose: { kind: "write" } },
  ];
  const downloads = {
    recent: [next()],
    pushedIndexes: [{ text: next() }],
    running: [{ text: next(), indexFetch: { uploadedIndex: null } }],
    early: [{ text: null, indexFetch: { uploadedIndex: { text: next() } }, early: { held } }],
    compressed: { images: [{ streams: [{ bytes: next() }] }] },
  };
  const waiting = [
    { kind: "serve_compress", response: { data: next() } },
    { kind: "fetch", purpose: write() },
  ];
  const connections = { decompression: { waiting: [{ compressed: { bytes: next() } }] } };
  const node = { downloads, connections, runtime: { operations: { waiting } } };
  expect(payloadBuffersOf(node as unknown as NodeState)).toEqual(new Set(buffers));
});

test("the checksum of effects depends on their fields, but not on file contents", () => {
  const sum = (effect: object): number => hashEffects([effect as Effect]);
  const values = [
    "a",
    "b",
    5,
    6,
    5 + 2 ** 32,
    true,
    false,
    null,
    filled(3),
    filled(4),
    { path: "c" },
    { path: "d" },
  ];
  const effects = [
    ...values.map((value) => ({ kind: "disk", op: 1, request: { value } })),
    ...[1, 2].flatMap((each) => [
      { kind: "send_datagram", to: "a", bytes: filled(9).fill(each, 8) },
      { kind: "send_frame", conn: 1, bytes: filled(9, each) },
      { kind: "verify", op: 1, checks: Array(each) },
      { kind: "trace", mark: "a", fields: { code: each } },
      { kind: "close", conn: each },
    ]),
  ];
  expect(new Set(effects.map(sum)).size).toBe(effects.length);
  const [zeros, ones] = [0, 1].map((each) =>
    sum({ kind: "send_frame", conn: 1, bytes: filled(40).fill(each, 16) }),
  );
  expect(zeros).toBe(ones);
});
