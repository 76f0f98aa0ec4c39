/**
 * Regression tests that replay saved recordings of server crashes. The current code must not fail on any of them.
 *
 * @module-tag full
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { inflateRawSync } from "node:zlib";
import { expect, test } from "vitest";
import { saveRegressionRecording, parseRecording } from "../../../sim/cli/commands/replay-recording.ts";
import { replay } from "../../../sim/runner/replay/replay.ts";

const RECORDINGS_DIRECTORY = new URL("./regressions/", import.meta.url);

test.each(readdirSync(RECORDINGS_DIRECTORY))(
  "the saved crash recording %s no longer crashes the server when replayed",
  (name) => {
    const { parts, isTruncated } = parseRecording(readFileSync(new URL(name, RECORDINGS_DIRECTORY)));
    expect(isTruncated).toBe(false);
    const { endedInStep, ended, failed, steps } = replay(function* () {
      for (const part of parts) yield inflateRawSync(part);
    });
    expect(steps).toBeGreaterThan(0);
    expect(ended === null ? "the server went on" : endedInStep).toBe(true);
    expect(failed).toBeNull();
  },
);

test("saveRegressionRecording copies a recording unchanged, and returns whether it still reproduces the crash", async () => {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-kept-"));
  const first = fileURLToPath(new URL("answer-ended-twice.recording", RECORDINGS_DIRECTORY));
  const [healthyCopy, mutantCopy] = [join(directory, "sound"), join(directory, "planted")];
  try {
    expect(await saveRegressionRecording(first, healthyCopy, null)).toBe(false);
    expect(await saveRegressionRecording(first, mutantCopy, "accepted_before_stored")).toBe(true);
    expect(readFileSync(mutantCopy)).toEqual(readFileSync(first));
    await expect(saveRegressionRecording(first, healthyCopy, null)).rejects.toThrow("EEXIST");
  } finally {
    rmSync(directory, { recursive: true });
  }
});
