/** Tests the uploader's timers, its handling of malformed frames, and how it stops. */
import { expect, test } from "vitest";
import { sendUploaderResponse } from "../../../../../kernel/client/upload/source/send-response.ts";
import { didUploadsSucceed, step, wakeAt } from "../../../../../kernel/client/upload/uploader.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import { IMAGE, PATH, START, uploadTo, WALL } from "./transfer-fixture.ts";

const NOW = { mono: START, wall: WALL };

test.each([
  [500, [0, 500, 1_000, 1_500], [0, 500, 1_000, 1_500]],
  [1_500, [0, 1_500], [0, 1_000]],
])("with an interval of %i ms, progress is reported at %j and polled at %j", (progressMs, ...expected) => {
  const [{ state }, reports, polls] = [uploadTo(["accepted", "done"], { progressMs }), [], []];
  for (let mono = START; mono < START + 2_000; mono = wakeAt(state))
    for (const { report, path, op } of step(state, { kind: "wake" }, { ...NOW, mono })) {
      if (report?.type === "progress") reports.push(mono - START);
      if (path !== "/downloading/") continue;
      polls.push(mono - START);
      step(state, { kind: "http_got", op, body: null }, { ...NOW, mono });
    }
  expect([reports, polls]).toEqual(expected);
});

test("a stopped uploader closes its connections, ignores later events, and has not succeeded", () => {
  const { state } = uploadTo(["accepted"], { transfer: { finished: { ok: true } } });
  expect(didUploadsSucceed(state)).toBe(true);
  expect(step(state, { kind: "stop" }, NOW)).toEqual([{ kind: "close", conn: 1 }, { kind: "stopped" }]);
  expect([step(state, { kind: "stop" }, NOW), didUploadsSucceed(state)]).toEqual([[], false]);
});

test.each([
  [["stopped"], "sealed", "resolve"],
  [[], "sealed", "keep"],
  [[], "sealing", "resolve"],
])(
  "a scan without an upload ends only once its index and its cache are written (%#)",
  (expected, phase, kind) => {
    const { state, transfer } = uploadTo([], { job: { isScanOnly: true } });
    transfer.source.phase = phase;
    state.waiting.set(9, { kind });
    expect(step(state, { kind: "disk_done", op: 8 }, NOW).map((each) => each.kind)).toEqual(expected);
  },
);

test("responds to a malformed request with an error, and closes a connection that keeps sending them", () => {
  const { state } = uploadTo(["accepted", "accepted"]);
  const request = { type: "GetPieces", image: IMAGE, path: PATH, ranges: [] };
  const send = () =>
    step(state, { kind: "frame", conn: 1, bytes: encodeFrame({ kind: "request", id: 4, request }) }, NOW);
  expect(decodeFrame(send()[0].bytes).message).toMatchObject({
    id: 4,
    response: { type: "Error", text: "bad_field" },
  });
  expect(Array.from({ length: 100 }, send).flat()).toContainEqual({ kind: "close", conn: 1 });
});

test.each([
  ["GetBlock", true, 3, 3],
  ["GetIndex", true, 0, 3],
  ["GetBlock", false, 0, 0],
])(
  "a %s response from the upload's own source (%s) counts %i bytes as served and %i as sent",
  (type, isOwn, ...expected) => {
    const { state, transfer } = uploadTo(["accepted"]);
    sendUploaderResponse(
      state,
      { conn: 1, id: 1 },
      { type, data: new Uint8Array(3) },
      isOwn ? transfer.source : null,
    );
    expect([transfer.servedBytes, transfer.sentBytes]).toEqual(expected);
  },
);
