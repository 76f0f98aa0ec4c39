/**
 * Tests recording files: replay, rotation, and the error messages for corrupt, truncated or incompatible files.
 *
 * @module-tag full
 */
import { randomBytes } from "node:crypto";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { afterAll, expect, test, vi } from "vitest";
import { writeRecording } from "../../../adapters/daemon/recording/rotation.ts";
import type { RecordingHeader } from "../../../adapters/daemon/recording/file-format.ts";
import { createRecorder } from "../../../adapters/daemon/recording/in-memory-recorder.ts";
import { step, wakeAt } from "../../../kernel/server/dispatch/step.ts";
import {
  saveRegressionRecording,
  parseRecording,
  replayRecordingFile,
} from "../../../sim/cli/commands/replay-recording.ts";
import { addressOf, createRig } from "../../unit/kernel/node-rig.ts";

const ABOUT: RecordingHeader = {
  version: "1.2.3",
  node: "v20",
  written: "2026-01-02T03:04:05.006Z",
  why: "signal",
};
const directory = mkdtempSync(join(tmpdir(), "ciruela-recording-"));
afterAll(() => rmSync(directory, { recursive: true }));

function makeRecording(more: Partial<RecordingHeader> = {}): Buffer {
  const { node, now } = createRig();
  const machine = { step: step.bind(null, node), wakeAt: () => wakeAt(node) };
  const recorder = createRecorder({ machine, node, sink: null });
  recorder.machine.step({ kind: "wake" }, now());
  const bytes = new Uint8Array(200);
  for (let count = 0; count < 50; count++)
    recorder.machine.step({ kind: "datagram", from: addressOf(1), bytes }, now());
  return readFileSync(writeRecording(directory, { ...ABOUT, ...more }, recorder.parts(null)));
}

/** Runs the `replay` command on a file with these bytes, and returns its exit status and output. */
async function replay(bytes: Buffer): Promise<{ readonly status: number; readonly text: string }> {
  const file = join(directory, "given");
  writeFileSync(file, bytes);
  let text = "";
  const write = vi.spyOn(process.stdout, "write").mockImplementation((each) => {
    text += String(each);
    return true;
  });
  try {
    return { status: await replayRecordingFile({ file, mutant: null, html: null }), text };
  } finally {
    write.mockRestore();
  }
}

test("replays a complete recording, and replays a truncated one with a warning", async () => {
  const whole = makeRecording();
  expect(await replay(whole)).toMatchObject({ status: 0, text: expect.stringContaining("51 events") });
  expect((await replay(whole)).text).toMatch(
    /recorded by a server of version 1\.2\.3 at .*\nThis checkout is version /,
  );
  const truncated = await replay(whole.subarray(0, -9));
  expect(truncated.text).toContain("The file is truncated: its last events are missing.");
  expect(parseRecording(whole.subarray(0, -9)).isTruncated).toBe(true);
});

test("the recorder drops its oldest events in a long run, and the recording still replays from a later snapshot", async () => {
  const rig = createRig();
  const { node, now } = rig;
  const machine = { step: step.bind(null, node), wakeAt: () => wakeAt(node) };
  const recorder = createRecorder({ machine, node, sink: null });
  const [rounds, packets] = [12, 1_000];
  for (let round = 0; round < rounds; round++) {
    rig.wait(100);
    for (let count = 0; count < packets; count++)
      recorder.machine.step({ kind: "datagram", from: addressOf(1), bytes: randomBytes(1_400) }, now());
    await setImmediate();
  }
  const { status, text } = await replay(readFileSync(writeRecording(directory, ABOUT, recorder.parts(null))));
  const events = Number(/^(\d+) events/m.exec(text)?.[1]);
  expect(status).toBe(0);
  expect(events).toBeGreaterThan(2 * packets);
  expect(events).toBeLessThan(rounds * packets);
});

test("keeps the first recording of a crash when the server crashes repeatedly on the same bug", () => {
  const crashDirectory = mkdtempSync(join(tmpdir(), "ciruela-kept-"));
  try {
    const write = (minute: number, more: Partial<RecordingHeader>): void => {
      const written = `2026-01-02T03:${String(minute).padStart(2, "0")}:05.006Z`;
      writeRecording(crashDirectory, { ...ABOUT, why: "crashed", ...more, written }, []);
    };
    const minutes = () => readdirSync(crashDirectory).map((name) => Number(name.slice(14, 16)));
    write(1, { why: "signal" });
    for (let minute = 10; minute < 20; minute++) write(minute, { failure: "the index is gone (fetch.ts:3)" });
    expect(minutes()).toEqual([1, 10, 19]);
    // When two bugs alternate, the first recording of each is kept.
    for (let minute = 20; minute < 30; minute++)
      write(minute, { failure: minute % 2 === 0 ? "another (a.ts:1)" : "the index is gone (fetch.ts:3)" });
    expect(minutes()).toEqual([10, 20, 29]);
    // A recording can only be replayed by the version that wrote it, so each version keeps its own first recording.
    write(30, { failure: "the index is gone (fetch.ts:3)", version: "1.2.4" });
    write(31, { failure: "the index is gone (fetch.ts:3)", version: "1.2.4" });
    expect(minutes()).toEqual([20, 30, 31]);
  } finally {
    rmSync(crashDirectory, { recursive: true });
  }
});

test("detects a corrupted byte anywhere in a recording", () => {
  const whole = makeRecording();
  const begin = whole.indexOf("}\n") + 2;
  for (let at = begin + 8; at < whole.length - 8; at += 97) {
    const changed = Buffer.from(whole);
    changed[at] = (changed[at] ?? 0) ^ 0x10;
    expect(() => {
      const { isTruncated } = parseRecording(changed);
      if (isTruncated) throw new Error("cut: a length was changed");
    }).toThrow(/damaged at byte|cut/);
  }
});

test("rejects a recording in another format, and reports both format versions", async () => {
  const other = Buffer.concat([Buffer.from("ciruela recording 9\n"), makeRecording().subarray(20)]);
  await expect(replay(other)).rejects.toThrow("the recording has format 9, but this version reads format 5");
});

test("replaying a recording in an older format fails with the name of the release that can replay it", async () => {
  const earlier = Buffer.concat([Buffer.from("ciruela recording 4\n"), makeRecording().subarray(20)]);
  await expect(replay(earlier)).rejects.toThrow("replay it with Ciruela 1.0.0-alpha.1 at commit 4c84d8d2");
});

test("refuses to save a recording as a regression test if the server did not crash", async () => {
  const file = join(directory, "went-on");
  writeFileSync(file, makeRecording());
  await expect(saveRegressionRecording(file, join(directory, "kept"), null)).rejects.toThrow(
    "did not crash in its kernel",
  );
});

test("reports why an incomplete recording cannot be replayed", async () => {
  const incomplete = makeRecording({
    incomplete: "the server has 10001 paths, but a recording can hold only 10000",
  });
  await expect(replay(incomplete)).rejects.toThrow("cannot be replayed: the server has 10001 paths");
});
