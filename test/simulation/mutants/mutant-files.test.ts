/** Checks that the `.mutant` files and mistakes.txt match the current sources and tests. No mutant is run here. */
import { expect, test } from "vitest";
import { readLegacyBugs } from "../../../sim/cli/mutation/legacy-bugs.ts";
import {
  formatLegacyBug,
  formatMutantResult,
  type MutantSearchResult,
  summariseMutantSearch,
} from "../../../sim/cli/mutation/mutation-report.ts";
import {
  allMutants,
  requireApplicable,
  mutate,
  type NamedTest,
  MUTANT_ORIGINS,
  parseMutant,
  readProjectSource,
  scriptVariantsOf,
} from "../../../sim/cli/mutation/mutant-file.ts";
import { INVARIANTS } from "../../../sim/invariants/violation.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";

const bugs = allMutants();
const mistakes = readLegacyBugs();

/** Number of known 0.6.12 bugs in each category. Weaknesses (`W`) are omitted because their numbering has gaps. */
const BUG_COUNTS = { S: 15, C: 11, B: 31, K: 11 };

/**
 * Returns true if the file contains a test with this title. In a `test.each` row, the ID and the text may be separate
 * strings.
 */
function testExists({ file, title }: NamedTest): boolean {
  if (file.endsWith(".story")) return readProjectSource(file).includes(`\n# ${title}\n`);
  const literal = (text: string): string => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  const quoted = (part: string): string =>
    `(?:"${literal(part.replaceAll('"', '\\"'))}"|\`${literal(part)}\`)`;
  // A table's title template may add a common ending to the ID and the label of each row.
  const endings = Array.from(
    readProjectSource(file).matchAll(/"%s %s( [^"]+)"/g),
    ([, ending = ""]) => ending,
  );
  const ending = endings.find((each) => title.endsWith(each)) ?? "";
  const [id = "", ...rest] = title.slice(0, title.length - ending.length).split(" ");
  return new RegExp(`${quoted(title)}|${quoted(id)},\\s+${quoted(rest.join(" "))}`).test(
    readProjectSource(file),
  );
}

test("every mutant applies to exactly one location in the current kernel", () => {
  expect(bugs.length).toBeGreaterThanOrEqual(200);
  expect(new Set(bugs.map(({ origin }) => origin))).toEqual(new Set(MUTANT_ORIGINS));
  for (const bug of bugs) {
    expect(bug.file, bug.name).toMatch(/^kernel\//);
    expect(bug.after, bug.name).not.toBe(bug.before);
    expect.soft(() => mutate(readProjectSource(bug.file), bug), bug.name).not.toThrow();
  }
});

test("every mutant records a test or a valid script that detects it", () => {
  expect(bugs.filter((bug) => (bug.script ?? bug.test) === null).map(({ name }) => name)).toEqual([]);
  for (const { name, script } of bugs) {
    if (script === null) continue;
    for (const oracle of script.oracles)
      expect([...Object.keys(INVARIANTS), "nondeterminism"], name).toContain(oracle);
    for (const text of scriptVariantsOf(script)) expect(parseScript(text), name).toMatchObject({ ok: true });
  }
});

test("every test that a mutant or a known 0.6.12 bug refers to exists", () => {
  const named = [...bugs.flatMap((bug) => bug.test ?? []), ...mistakes.flatMap(({ tests }) => tests)];
  expect(named.filter((each) => !testExists(each))).toEqual([]);
});

test("mistakes.txt lists every known 0.6.12 bug once, with a safeguard against it or a reason for accepting it", () => {
  const ids = Object.entries(BUG_COUNTS).flatMap(([part, count]) =>
    Array.from({ length: count }, (_, at) => `${part}${at + 1}`),
  );
  expect(mistakes.slice(0, ids.length).map(({ id }) => id)).toEqual(ids);
  const numbers = mistakes.slice(ids.length).map(({ id }) => Number(/^W(\d+)$/.exec(id)?.[1]));
  expect(numbers).toEqual([...new Set(numbers)].toSorted((a, b) => a - b));
  for (const { id, bugs: planted, tests, see, accepted } of mistakes) {
    expect([...planted, ...tests, ...see, ...accepted], id).not.toEqual([]);
    // Only a weakness may refer to another entry, and never to a weakness, so references cannot form a cycle.
    for (const other of see) expect([ids.includes(id), ids.includes(other)], id).toEqual([false, true]);
  }
});

test("mistakes.txt names every mutant that recreates a 0.6.12 bug, and only mutants that exist", () => {
  const named = new Set(mistakes.flatMap((mistake) => mistake.bugs));
  const old = bugs.filter(({ origin }) => origin === "0.6.12").map(({ name }) => name);
  expect(old.filter((name) => !named.has(name))).toEqual([]);
  expect([...named].filter((name) => !bugs.some((bug) => bug.name === name))).toEqual([]);
});

test("prints a known 0.6.12 bug with the mutants and tests that guard against it", () => {
  const text = mistakes.map((mistake) => formatLegacyBug(mistake, bugs)).join("\n");
  expect(text).toContain(
    "S1: 0.6.12 accepts an index without comparing it with its hash\n  planted as S1-index-not-hashed, found by test/",
  );
  expect(text).toContain("\n  planted as older_accepted, found by the simulator\n");
  expect(text).toContain("\n  tested by test/integration/bad-input/gossip-packets.test.ts\n");
});

const TEXT = "// why\nfile a.ts\n- one\n+ two\n";

test("the mutant report shows how each mutant was detected, followed by a summary", () => {
  const results: MutantSearchResult[] = [
    { seed: 7, tried: 7, oracle: "went_back", lines: 2 },
    { seed: null, tried: 90, oracle: null, lines: null },
  ];
  expect(results.map(formatMutantResult)).toEqual(["seed 7, went_back, 2 lines", "not found in 90 seeds"]);
  expect(summariseMutantSearch(results)).toBe(
    "Found: 1 of 2 by seeds. Median first failing seed: 7. Longest reduced script: 2 lines.",
  );
});

test("parseMutant reads the `test` line of a .mutant file", () => {
  const bug = parseMutant("x", `${TEXT}test b.test.ts > a > b\n`);
  expect(bug).toMatchObject({ why: "why", origin: "simulator", test: { file: "b.test.ts", title: "a > b" } });
});

test("a recorded script continues the file that it names, and has a variant for each combination of its ranges", () => {
  const file = "test/simulation/regressions/torn-stage.sim";
  const { script } = parseMutant("x", `${TEXT}script x y in ${file}\n> at {9..10}s start n{1..2}\n`);
  expect(script?.oracles).toEqual(["x", "y"]);
  const lines = ["at 9s start n1", "at 9s start n2", "at 10s start n1", "at 10s start n2"];
  expect(scriptVariantsOf(script!)).toEqual(lines.map((line) => `${readProjectSource(file)}${line}\n`));
});

test.each([
  [TEXT.replace("// why\n", ""), "says what goes wrong"],
  [TEXT.replace("- one\n", ""), "`-` lines"],
  [`${TEXT}file b.ts\n`, "two `file` lines"],
  [`${TEXT}origin elsewhere\n`, "not one of simulator, planted"],
  [`${TEXT}origin 0.6.12\n`, "test FILE > title"],
  [`${TEXT}script went_back\n`, "`>` lines"],
  [`${TEXT}script went_back in a.sim\ntest b.story > c\n`, "keep one"],
  [`${TEXT}+three\n`, "unrecognised line: +three"],
])(
  "parseMutant rejects a malformed .mutant file with an error that includes the file name: %j",
  (text, what) => {
    expect(() => parseMutant("X1-x", text)).toThrow(what);
    expect(() => parseMutant("X1-x", text)).toThrow("X1-x.mutant");
  },
);

test.each([
  ["kernel/nowhere.ts", /x\.mutant does not apply: ENOENT/],
  [
    "kernel/core/base/assert.ts",
    /x\.mutant does not apply: kernel\/core\/base\/assert\.ts contains this text 0 times instead of once: no such line$/,
  ],
])("rejects a mutant that does not apply to %s, even with CRLF line endings", (file, words) => {
  const bug = parseMutant("x", `// why\r\norigin planted\r\nfile ${file}\r\n- no such line\r\n`);
  expect(() => requireApplicable(bug)).toThrow(words);
});

test("rejects a mutant whose original text is missing or occurs twice", () => {
  const bug = parseMutant("x", TEXT);
  expect(mutate("zero\none\n", bug)).toBe("zero\ntwo\n");
  expect(() => mutate("zero\n", bug)).toThrow("0 times");
  expect(() => mutate("one\none\n", bug)).toThrow("2 times");
});
