/** Tests the replay window and the envelope of sealed datagrams at their limits. */
import { expect, test } from "vitest";
import {
  acceptSequenceNumber,
  openReplayWindow,
} from "../../../../../../kernel/server/cluster/auth/replay-window.ts";
import {
  decodeEnvelope,
  encodeEnvelope,
  envelopeBytes,
} from "../../../../../../kernel/server/state/cluster/auth-envelope.ts";
import { createAuthState } from "../../../../../../kernel/server/state/cluster/auth.ts";
import { addressOf } from "../../../node-rig.ts";
import { K1, securityOf } from "./fake-peer.ts";
import { numbersTo } from "../module-rig.ts";

test("shares one window between the addresses of a process, so that a response counts only once", () => {
  const auth = createAuthState(securityOf("closed"));
  const open = (peer: number, run: string, count: number): boolean =>
    openReplayWindow(auth, addressOf(peer), { key: K1, run, count });
  expect([open(1, "a", 5), open(2, "a", 5), open(2, "a", 6), open(3, "a", 6), open(3, "b", 1)]).toEqual([
    true,
    false,
    true,
    false,
    true,
  ]);
});

test.each([
  [32, true],
  [33, false],
])("accepts a datagram that %i others have overtaken: %s", (count, isAccepted) => {
  const replayWindow = { name: "a", floor: 0, counts: [] };
  const accept = (number: number): boolean => acceptSequenceNumber(replayWindow, number);
  const numbers = numbersTo(count).map((each) => 100 - 2 * each);
  expect(numbers.every(accept)).toBe(true);
  expect([accept(1), accept(97), numbers.some(accept)]).toEqual([isAccepted, true, false]);
});

test.each([
  [0, false],
  [1, true],
  [8, true],
  [9, false],
])("accepts a complete envelope with %i key IDs: %s", (count, isValid) => {
  const accepts = "01020304".repeat(count);
  const bytes = encodeEnvelope({ accepts, receiver: "0a0b0c0d" });
  expect(bytes.length).toBe(envelopeBytes(accepts));
  expect(decodeEnvelope(bytes)?.accepts).toBe(isValid ? accepts : undefined);
  expect(decodeEnvelope(bytes.subarray(0, -1))).toBeNull();
});
