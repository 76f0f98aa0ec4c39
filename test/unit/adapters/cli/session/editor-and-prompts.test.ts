import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { mergeIntoFile } from "../../../../../adapters/cli/session/editor-and-prompts.ts";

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
