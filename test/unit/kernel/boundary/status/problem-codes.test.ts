/**
 * Tests the catalogue of problem codes, and the parsing of problems from older and later releases.
 *
 * `problems-alpha.3.json` has the messages of 1.0.0-alpha.3. Never update it.
 */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { splitLegacyRemedy } from "../../../../../kernel/boundary/status/legacy-problems.ts";
import { parseSubject, PROBLEMS } from "../../../../../kernel/boundary/status/problem-catalog.ts";
import {
  messageOf,
  PROBLEM_CODES,
  problemOf,
  withFurtherFaults,
} from "../../../../../kernel/boundary/status/problem-codes/catalog.ts";
import { parseServerStatus } from "../../../../../kernel/boundary/status/server-status.ts";
import { legacyProblem } from "../../../../support/problems.ts";
import { SAMPLE_PROBLEMS } from "../../../../support/sample-problems.ts";

const RELEASED: readonly { code: string; about: string; what: string; error?: string }[] = JSON.parse(
  readFileSync(new URL("problems-alpha.3.json", import.meta.url), "utf8"),
);
const received = (...problems: readonly unknown[]) =>
  parseServerStatus(JSON.parse(JSON.stringify({ problems }))).problems;

test("every kind of problem has a code, and every code has a sample of its kind", () => {
  const kinds = Object.values(PROBLEM_CODES).flatMap((definition) => definition.kinds);
  expect(new Set(kinds)).toEqual(new Set(Object.keys(PROBLEMS)));
  expect(SAMPLE_PROBLEMS.map(({ code }) => code).toSorted()).toEqual(Object.keys(PROBLEM_CODES).toSorted());
  for (const { code, about } of SAMPLE_PROBLEMS)
    expect(PROBLEM_CODES[code].kinds, code).toContain(parseSubject(about).kind);
});

test("a client receives the code and all fields of every problem", () => {
  expect(received(...SAMPLE_PROBLEMS)).toEqual(SAMPLE_PROBLEMS);
  for (const { code, fields } of SAMPLE_PROBLEMS) expect(messageOf(code, fields), code).not.toBeNull();
});

test("derives the code and the disk error from every message of 1.0.0-alpha.3", () => {
  expect(received(...RELEASED.map(({ about, what }) => ({ about, what })))).toEqual(
    RELEASED.map(({ error, ...rest }) => ({ ...rest, fields: error === undefined ? {} : { error } })),
  );
});

test("released clients still find the remedy and the phrases that they parse in every message", () => {
  for (const { code, about, what, fields } of SAMPLE_PROBLEMS) {
    const released = RELEASED.find((each) => each.code === code);
    if (released === undefined) continue;
    const message = messageOf(code, fields);
    const parts = typeof message === "string" ? null : { cause: message?.cause, remedy: message?.remedy };
    expect(splitLegacyRemedy(about, what), code).toEqual(parts);
    expect(legacyProblem(about, what), code).toEqual({ ...legacyProblem(about, released.what), what });
  }
});

test.each([
  ["network", "an earlier wording", "unknown", {}],
  ["weather", "it rains (no_space)", "unknown", {}],
  ["download /site/a", "a disk hangs: see the kernel log (dmesg)", "unknown", {}],
  [
    "download /site/a",
    "an earlier wording (no_space): free some space",
    "download_failed",
    { error: "no_space" },
  ],
])("parses the older message of `%s`: %s", (about, what, code, fields) => {
  expect(legacyProblem(about, what)).toEqual({ about, what, code, fields });
});

test("keeps the code of a later release, and drops the fields that are unknown or have the wrong type", () => {
  const problem = { about: "download /site/a", what: "no source for it", code: "flooded" };
  const fields = { error: 7, port: 1, depth: 2, constructor: 3, servers: ["a", 4], file: null };
  expect(received({ ...problem, fields }, { ...problem, fields: "x" }, { code: "no_source" }, null)).toEqual([
    { ...problem, fields: { port: 1, servers: ["a"], file: null } },
    { ...problem, fields: {} },
  ]);
  expect([messageOf("flooded", {}), messageOf("constructor", {}), messageOf("tcp_blocked", {})]).toEqual([
    null,
    null,
    null,
  ]);
});

test("appends further faults to the message and to its remedy", () => {
  const { code, fields, what } = withFurtherFaults(
    problemOf("removal_failed", { error: "no_space", detail: "" }),
    ["a", "b"],
  );
  const [cause, remedy] = ["the disk is full (no_space)", "free up disk space, inodes or quota; a; b"];
  expect([what, messageOf(code, fields)]).toEqual([`${cause}; ${remedy}`, { what, cause, remedy }]);
});
