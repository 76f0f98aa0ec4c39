import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import tty from "node:tty";
import { expect, onTestFinished, test, vi } from "vitest";
import {
  choicePromptOf,
  mergeIntoFile,
  promptOf,
} from "../../../../../adapters/cli/session/editor-and-prompts.ts";

test.each([
  [{ plain: null }, "", true],
  [{ plain: false }, "false", true],
  [{}, "0", true],
  [{ plain: true }, "", false],
  [{ json: true }, "", false],
  [{ plain: false }, "true", false],
  [{}, "woodpecker", false],
])("in a terminal with %j and CI=%s, offers a choice: %s", (format, ci, asks) => {
  vi.stubEnv("CI", ci);
  const isatty = vi.spyOn(tty, "isatty").mockReturnValue(true);
  syncBuiltinESMExports();
  onTestFinished(() => {
    vi.unstubAllEnvs();
    isatty.mockRestore();
    syncBuiltinESMExports();
  });
  expect(choicePromptOf(format) !== undefined).toBe(asks);
  expect(promptOf({ ...format, json: false })).toBeDefined();
});

test.each([
  ["the same change", "a\n", "b\n", "b\n", "clean", "b\n"],
  ["CRLF lines", "a\r\nb\r\nc", "x\r\nb\r\nc", "a\r\nb\r\ny", "clean", "x\r\nb\r\ny"],
  ["one line", "a\n", "b\n", "c\n", "conflict", "<<<<<<< yours\nb\n=======\nc\n>>>>>>> deployed\n"],
  ["binary files", "\0a\n", "\0b\n", "\0c\n", null, "\0b\n"],
])("merges concurrent edits of %s without losing either", (_, base, ours, theirs, outcome, merged) => {
  const directory = mkdtempSync(join(tmpdir(), "merge-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "edited");
  writeFileSync(file, ours);
  expect(mergeIntoFile(file, Buffer.from(base), Buffer.from(theirs), directory)).toBe(outcome);
  expect(readFileSync(file, "utf8")).toBe(merged);
});
