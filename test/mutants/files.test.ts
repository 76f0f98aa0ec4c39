/** The files of this folder fit the sources and the tests. Nothing is planted here. */
import { expect, test } from "vitest";
import { readMistakes } from "../../sim/cli/bugs/mistakes.ts";
import { formatMistake, formatResult, type Result, summaryOf } from "../../sim/cli/bugs/report.ts";
import {
  allMutants,
  fitting,
  mutate,
  type NamedTest,
  ORIGINS,
  parseMutant,
  sourceOf,
} from "../../sim/cli/mutant.ts";

const bugs = allMutants();
const mistakes = readMistakes();

/** How many mistakes each part has; weaknesses, with `W`, have gaps in their numbers. */
const PARTS = { S: 15, C: 11, B: 31, K: 11 };

/** A title as it is written between quotes; the id and the text of a row of `test.each` may be apart. */
function exists({ file, title }: NamedTest): boolean {
  if (file.endsWith(".story")) return sourceOf(file).includes(`\n# ${title}\n`);
  const literal = (text: string): string => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  const quoted = (part: string): string =>
    `(?:"${literal(part.replaceAll('"', '\\"'))}"|\`${literal(part)}\`)`;
  const [id = "", ...rest] = title.split(" ");
  return new RegExp(`${quoted(title)}|${quoted(id)},\\s+${quoted(rest.join(" "))}`).test(sourceOf(file));
}

test("each bug fits one place of the kernel as it is", () => {
  for (const origin of ORIGINS)
    expect(bugs.filter((bug) => bug.origin === origin).length, origin).toBeGreaterThanOrEqual(20);
  for (const bug of bugs) {
    expect(bug.file, bug.name).toMatch(/^kernel\//);
    expect(bug.after, bug.name).not.toBe(bug.before);
    expect.soft(() => mutate(sourceOf(bug.file), bug), bug.name).not.toThrow();
  }
});

test("each test that a bug or a mistake names is there", () => {
  const named = [...bugs.flatMap((bug) => bug.test ?? []), ...mistakes.flatMap(({ tests }) => tests)];
  expect(named.filter((each) => !exists(each))).toEqual([]);
});

test("each mistake of 0.6.12 is listed once, with something that keeps it out", () => {
  const ids = Object.entries(PARTS).flatMap(([part, count]) =>
    Array.from({ length: count }, (_, at) => `${part}${at + 1}`),
  );
  expect(mistakes.slice(0, ids.length).map(({ id }) => id)).toEqual(ids);
  const numbers = mistakes.slice(ids.length).map(({ id }) => Number(/^W(\d+)$/.exec(id)?.[1]));
  expect(numbers).toEqual([...new Set(numbers)].toSorted((a, b) => a - b));
  for (const { id, bugs: planted, tests, see, accepted } of mistakes) {
    expect([...planted, ...tests, ...see, ...accepted], id).not.toEqual([]);
    // Only a weakness refers to another mistake, and never to a weakness: no circle.
    for (const other of see) expect([ids.includes(id), ids.includes(other)], id).toEqual([false, true]);
  }
});

test("the mistakes name all bugs of 0.6.12, and otherwise only bugs that the simulator searches for", () => {
  const named = new Set(mistakes.flatMap((mistake) => mistake.bugs));
  const old = bugs.filter(({ origin }) => origin === "0.6.12").map(({ name }) => name);
  expect(old.filter((name) => !named.has(name))).toEqual([]);
  const simulated = bugs.filter((bug) => bug.test === null).map(({ name }) => name);
  expect([...named].filter((name) => !old.includes(name) && !simulated.includes(name))).toEqual([]);
});

test("a known bug of 0.6.12 is printed with the planted bugs and tests that guard against it", () => {
  const text = mistakes.map((mistake) => formatMistake(mistake, bugs)).join("\n");
  expect(text).toContain(
    "S1: 0.6.12 accepts an index without comparing it with its hash\n  planted as S1-index-not-hashed, found by test/",
  );
  expect(text).toContain("\n  planted as older_accepted, found by the simulator\n");
  expect(text).toContain("\n  tested by test/bad-input/gossip.test.ts\n");
});

const TEXT = "// why\nfile a.ts\n- one\n+ two\n";

test("a search prints the result for each bug, and a summary", () => {
  const some = ["a", "b", "c", "d"].map((name) => parseMutant(name, `${TEXT}origin fix: 635d971\n`));
  const unfound = { seed: null, tried: 90, kept: null, oracle: null, lines: null };
  const results = new Map<string, Result>([
    ["a", { seed: 7, tried: 7, kept: null, oracle: "went_back", lines: 2 }],
    ["b", unfound],
    ["c", { ...unfound, kept: "client-dies", oracle: "went_back" }],
  ]);
  expect(Array.from(results.values(), formatResult)).toEqual([
    "seed 7, went_back, 2 lines",
    "not found in 90 seeds",
    "not found in 90 seeds, but found by the script client-dies (went_back)",
  ]);
  expect(summaryOf(some, results)).toBe(
    "Found: 1 of 3 by seeds, and 1 more by regression scripts. Median first failing seed: 7. Longest reduced script: 2 lines. Not searched for: 1.",
  );
});

test("a bug says how it is found", () => {
  const bug = parseMutant("x", `${TEXT}test b.test.ts > a > b\nscript x y\n> seed 1\n> run until 1s\n`);
  expect(bug).toMatchObject({ why: "why", origin: "simulator", test: { file: "b.test.ts", title: "a > b" } });
  expect(bug.scripts).toEqual([{ oracles: ["x", "y"], text: "seed 1\nrun until 1s\n" }]);
});

test.each([
  [TEXT.replace("// why\n", ""), "says what goes wrong"],
  [TEXT.replace("- one\n", ""), "`-` lines"],
  [`${TEXT}file b.ts\n`, "two `file` lines"],
  [`${TEXT}origin elsewhere\n`, "not one of simulator, planted"],
  [`${TEXT}origin 0.6.12\n`, "test FILE > title"],
  [`${TEXT}script went_back\n`, "`>` lines"],
  [`${TEXT}+three\n`, "unrecognised line: +three"],
])("a wrong file is refused with its name: %j", (text, what) => {
  expect(() => parseMutant("X1-x", text)).toThrow(what);
  expect(() => parseMutant("X1-x", text)).toThrow("X1-x.mutant");
});

test.each([
  ["kernel/nowhere.ts", /x\.mutant does not apply: ENOENT/],
  [
    "kernel/assert.ts",
    /x\.mutant does not apply: kernel\/assert\.ts contains this text 0 times instead of once: no such line$/,
  ],
])("a bug in %s that fits no place is refused, also with the line ends of Windows", (file, words) => {
  const bug = parseMutant("x", `// why\r\norigin planted\r\nfile ${file}\r\n- no such line\r\n`);
  expect(() => fitting(bug)).toThrow(words);
});

test("a bug whose line is not there, or there twice, is refused", () => {
  const bug = parseMutant("x", TEXT);
  expect(mutate("zero\none\n", bug)).toBe("zero\ntwo\n");
  expect(() => mutate("zero\n", bug)).toThrow("0 times");
  expect(() => mutate("one\none\n", bug)).toThrow("2 times");
});
