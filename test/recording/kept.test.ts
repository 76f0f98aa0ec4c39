/** Regression tests that replay saved recordings of server crashes. The current code must not fail on any of them. */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { inflateRawSync } from "node:zlib";
import { expect, test } from "vitest";
import { keepRecorded, parseRecording } from "../../sim/cli/recorded.ts";
import { replay } from "../../sim/recorded/replay.ts";

const FOLDER = new URL("./kept/", import.meta.url);

test.each(readdirSync(FOLDER))("replays the saved crash recording %s without failing", (name) => {
  const { parts, isTruncated: isCut } = parseRecording(readFileSync(new URL(name, FOLDER)));
  expect(isCut).toBe(false);
  const { endedInStep, ended, failed, steps } = replay(function* () {
    for (const part of parts) yield inflateRawSync(part);
  });
  expect(steps).toBeGreaterThan(0);
  expect(ended === null ? "the server went on" : endedInStep).toBe(true);
  expect(failed).toBeNull();
});

test("saves a recording unchanged as a regression test, and reports whether it still reproduces the crash", async () => {
  const folder = mkdtempSync(join(tmpdir(), "ciruela-kept-"));
  const first = fileURLToPath(new URL("answer-ended-twice.recording", FOLDER));
  const [sound, planted] = [join(folder, "sound"), join(folder, "planted")];
  try {
    expect(await keepRecorded(first, sound, null)).toBe(false);
    expect(await keepRecorded(first, planted, "accepted_before_stored")).toBe(true);
    expect(readFileSync(planted)).toEqual(readFileSync(first));
    await expect(keepRecorded(first, sound, null)).rejects.toThrow("EEXIST");
  } finally {
    rmSync(folder, { recursive: true });
  }
}, 120_000);
