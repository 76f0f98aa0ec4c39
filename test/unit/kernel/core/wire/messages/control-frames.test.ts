import { expect, test } from "vitest";
import {
  decodeControlFrame,
  encodeControlFrame,
  isControlFrame,
  NAMED_PEERS_MAX,
  PAGES_IN_FLIGHT_MAX,
  TARGET_LENGTH_MAX,
} from "../../../../../../kernel/core/wire/messages/control-frames.ts";
import { OFFER, request, response } from "../../../client/pool/pool-rig.ts";

const MESSAGES = [
  { kind: "Select", stream: 1 },
  { kind: "Close", stream: 2 ** 40 },
  { kind: "GetPages", first: 3, targets: ["/status/", "/é"] },
  { kind: "Page", id: 3, status: 404, body: new Uint8Array() },
  { kind: "Page", id: 4, status: 200, machine: "ab".repeat(16), date: 5_000, body: Uint8Array.of(1, 2) },
  { kind: "Peers", addresses: ["10.0.0.2:24783"] },
  { kind: "Keys", fingerprints: ["SHA256:a"] },
];

test.each(MESSAGES)(
  "decodes its own $kind, and no other message after a flipped bit or a truncation",
  (message) => {
    const frame = encodeControlFrame(message);
    expect([isControlFrame(frame), decodeControlFrame(frame)]).toEqual([true, message]);
    const damaged = [...frame.keys()].flatMap((at) => [
      frame.subarray(0, at),
      ...[1, 2, 4, 8, 16, 32, 64, 128].map((bit) => frame.with(at, frame[at] ^ bit)),
    ]);
    expect(damaged.filter((each) => isControlFrame(each) && decodeControlFrame(each) !== null)).toEqual([]);
  },
);

test("takes no RPC frame for a control frame", () => {
  expect([request("a"), response("a"), OFFER].filter(isControlFrame)).toEqual([]);
});

test.each([
  [
    "pages",
    PAGES_IN_FLIGHT_MAX,
    (count) => ({ kind: "GetPages", first: 1, targets: Array(count).fill("/") }),
  ],
  [
    "characters of a target",
    TARGET_LENGTH_MAX,
    (count) => ({ kind: "GetPages", first: 1, targets: ["/".repeat(count)] }),
  ],
  ["peers", NAMED_PEERS_MAX, (count) => ({ kind: "Peers", addresses: Array(count).fill("10.0.0.2:1") })],
])("limits the number of %s to %i", (_, max, messageOf) => {
  const decode = (count) => decodeControlFrame(encodeControlFrame(messageOf(count)));
  expect([max, max + 1].map(decode)).toEqual([messageOf(max), null]);
});
