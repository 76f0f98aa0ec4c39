/** Tests text formatting for the terminal: escaping of control characters, shell quoting, sizes and durations. */
import { spawnSync } from "node:child_process";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  formatBytes,
  formatClock,
  formatElapsed,
  printable,
  quoted,
  shellQuote,
} from "../../../../../adapters/client/report/text-formatting.ts";
import { jsonLine } from "../../../../../adapters/process/io/terminal-escaping.ts";

const CONTROL_CHARACTERS = /[\p{Cc}\p{Surrogate}\p{Bidi_Control}\p{Zl}\p{Zp}]/u;
const anyText = fc.string({ unit: "binary", maxLength: 200 });

test("printable() and quoted() never return terminal control characters", async () => {
  await fc.assert(
    fc.property(anyText, (text) => {
      expect(printable(text)).not.toMatch(CONTROL_CHARACTERS);
      expect(quoted(text)).not.toMatch(CONTROL_CHARACTERS);
    }),
  );
});

test("writes JSON lines that contain no control characters and parse back to the original", async () => {
  await fc.assert(
    fc.property(anyText, (text) => {
      const line = jsonLine({ text });
      expect(line).not.toMatch(CONTROL_CHARACTERS);
      expect(JSON.parse(line)).toEqual({ text });
    }),
  );
});

test("quoted() turns printable ASCII into a JSON string that parses back to the original", async () => {
  await fc.assert(
    fc.property(fc.string({ unit: "grapheme-ascii", maxLength: 100 }), (text) => {
      expect(JSON.parse(quoted(text))).toBe(text);
    }),
  );
});

test("shellQuote output contains no control characters, and bash parses it back to the original arguments", async () => {
  const word = fc
    .string({ unit: "binary", minLength: 1, maxLength: 40 })
    .map((text) => text.replaceAll("\0", ""));
  await fc.assert(
    fc.property(fc.array(word, { minLength: 1, maxLength: 40 }), (words) => {
      const line = words.map(shellQuote).join(" ");
      expect(line).not.toMatch(CONTROL_CHARACTERS);
      const { stdout } = spawnSync("bash", ["-c", `printf '%s\\0' ${line}`], { encoding: "utf8" });
      expect(stdout.split("\0").slice(0, -1)).toEqual(words);
    }),
    {
      numRuns: 30,
      examples: [[["a b", "it's", "~", "$x", "`y`", "\n", "\u001b[0m", "\u202e", "[::1]:1", "\\", ""]]],
    },
  );
});

test("printable() truncates text after 1,024 characters", () => {
  expect(printable("x".repeat(2_000))).toBe(`${"x".repeat(1_024)}...`);
});

test.each([
  [0, "0 B"],
  [1_023, "1023 B"],
  [1_024, "1.0 KiB"],
  [1_048_575, "1.0 MiB"],
  [5_000_000, "4.8 MiB"],
  [2 ** 30, "1.0 GiB"],
])("formats %d bytes as %s", (bytes, text) => {
  expect(formatBytes(bytes)).toBe(text);
});

test("formats durations as 0.6.12 does", () => {
  expect([123, 1_234, 9_999, 12_345].map(formatElapsed)).toEqual(["0.123s", "1.2s", "10.0s", "12s"]);
  expect([0, 7_000, 720_000, 10_800_000].map(formatClock)).toEqual(["0:00", "0:07", "12:00", "3:00:00"]);
});

test("printable() keeps a zero-width joiner only between two emoji", () => {
  for (const emoji of ["👩\u200d💻", "👩🏽\u200d💻", "❤\ufe0f\u200d🔥"]) expect(printable(emoji)).toBe(emoji);
  for (const text of ["a\u200db", "👩\u200db", "a\u200d💻", "1\u200d2"])
    expect(printable(text)).toContain("\\u200d");
});
