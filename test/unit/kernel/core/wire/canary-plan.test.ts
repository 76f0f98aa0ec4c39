/** Tests the encoding of a canary plan in every message and file that carries one. */
import { expect, test } from "vitest";
import type { CanaryPlan } from "../../../../../kernel/core/model/canary-plan.ts";
import type { Digest } from "../../../../../kernel/core/model/ids.ts";
import { CANARY_PLAN } from "../../../../../kernel/core/wire/canary-plan.ts";
import { BAD_FIELD } from "../../../../../kernel/core/wire/cbor/schema.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import type { Message } from "../../../../../kernel/core/wire/messages/message-types.ts";
import { decodeStateFile, encodeState } from "../../../../../kernel/core/wire/files/state-file.ts";
import { imageOf, machineOf, pathOf, stateOf, START_WALL_MS } from "../../node-rig.ts";

const SIGNATURE = new Uint8Array(64).fill(7);
const PLAN: CanaryPlan = {
  steps: [[machineOf(1)], [machineOf(2), machineOf(3)]],
  retreat: { image: imageOf(1), timestamp: START_WALL_MS + 1, signatures: [SIGNATURE] },
};
const UPLOAD = {
  path: pathOf("a"),
  image: imageOf(2),
  timestamp: START_WALL_MS,
  signatures: [SIGNATURE],
  canary: PLAN,
};
const DIGEST = "11".repeat(32) as Digest;

test.each<Message>([
  { kind: "request", id: 1, request: { type: "ReplaceDir", oldImage: null, ...UPLOAD } },
  { kind: "request", id: 1, request: { type: "AppendDir", ...UPLOAD, canary: { steps: [], retreat: null } } },
  { kind: "notification", notification: { type: "Follow", number: 3, ...UPLOAD } },
  {
    kind: "response",
    id: 1,
    response: {
      type: "GetBaseDir",
      configHash: DIGEST,
      keepListHash: DIGEST,
      listing: [["a", stateOf(imageOf(2), START_WALL_MS)]],
      canaries: new Map([["a", PLAN]]),
    },
  },
])("round-trips %j", (message) => {
  expect(decodeFrame(encodeFrame(message))).toEqual({ ok: true, message });
});

test("round-trips a canary plan through a state file", () => {
  const state = stateOf(imageOf(2), START_WALL_MS);
  const bytes = encodeState(pathOf("a"), state, { stage: "ab", mode: "replace" }, PLAN);
  expect(decodeStateFile(bytes)).toMatchObject({ ok: true, value: { state, canary: PLAN } });
});

test.each([
  [7],
  [new Map()],
  [
    new Map<string, unknown>([
      ["steps", [new Uint8Array(15)]],
      ["retreat", null],
    ]),
  ],
  [
    new Map<string, unknown>([
      ["steps", []],
      ["retreat", new Map()],
    ]),
  ],
  [
    new Map<string, unknown>([
      ["steps", Array.from({ length: 17 }, () => new Uint8Array())],
      ["retreat", null],
    ]),
  ],
])("rejects %j as a canary plan", (value) => {
  expect(CANARY_PLAN.decode(value)).toBe(BAD_FIELD);
  expect(CANARY_PLAN.decode(CANARY_PLAN.encode(PLAN))).toEqual(PLAN);
});
