/** Tests the parsing of the simulator's command line. */
import { expect, test } from "vitest";
import { COMMANDS, parseArguments } from "../../../sim/cli/dispatch.ts";

const COMMON = { mutant: null };
const CAMPAIGN = { ...COMMON, jobs: null, shard: null, out: null };
const RUN = { shrink: true, check: false, trace: null, ...CAMPAIGN };

test.each([
  ["--seed 42", "run", { ...RUN, what: { kind: "seeds", from: 42, to: 42 } }],
  ["--seeds 1..300", "run", { ...RUN, what: { kind: "seeds", from: 1, to: 300 } }],
  ["run --seeds=7..7 --check", "run", { ...RUN, check: true, what: { kind: "seeds", from: 7, to: 7 } }],
  ["--script a.sim", "run", { ...RUN, what: { kind: "script", file: "a.sim" } }],
  ["run a.sim --trace ndjson", "run", { ...RUN, trace: "ndjson", what: { kind: "script", file: "a.sim" } }],
  [
    "run a.sim --seeds 3..9",
    "run",
    { ...RUN, what: { kind: "script", file: "a.sim", seeds: { kind: "seeds", from: 3, to: 9 } } },
  ],
  [
    "run --seeds 1..9 --shard 2/3 --out f",
    "run",
    { ...RUN, shard: { at: 1, of: 3 }, out: "f", what: { kind: "seeds", from: 1, to: 9 } },
  ],
  [
    "hunt --minutes 0.5 --first 7",
    "hunt",
    { ...CAMPAIGN, lengthMs: 30_000, json: false, range: { from: 7 } },
  ],
  [
    "hunt --seeds 7..9 --json",
    "hunt",
    { ...CAMPAIGN, lengthMs: Infinity, json: true, range: { from: 7, to: 9 } },
  ],
  [
    "run a.sim --diagram --html p",
    "run",
    { ...RUN, diagram: true, html: "p", what: { kind: "script", file: "a.sim" } },
  ],
  ["why --seed 3 --html=p", "why", { ...COMMON, html: "p" }],
  ["replay -", "replay", { ...COMMON, what: { kind: "script", file: "-" } }],
  [
    "shrink --seed 3 --mutant x",
    "shrink",
    { ...COMMON, mutant: "x", what: { kind: "seeds", from: 3, to: 3 } },
  ],
  ["why a.sim", "why", { ...COMMON, what: { kind: "script", file: "a.sim" } }],
  [
    "keep a.sim --name late-join",
    "keep",
    { ...COMMON, name: "late-join", what: { kind: "script", file: "a.sim" } },
  ],
  [
    "fork a.sim --at 1500ms --futures 3..4",
    "fork",
    {
      ...COMMON,
      what: { kind: "script", file: "a.sim" },
      at: 1_500_000,
      lines: null,
      futures: { kind: "seeds", from: 3, to: 4 },
    },
  ],
  [
    "compare --a nodes=3,gossipFanout=2 --b mutant=x --seeds 1..9",
    "compare",
    {
      a: { limits: { gossipFanout: 2 }, nodes: 3, mutant: null },
      b: { limits: {}, nodes: null, mutant: "x" },
      seeds: { kind: "seeds", from: 1, to: 9 },
    },
  ],
  ["map a b", "map", { ...COMMON, seeds: null, files: ["a", "b"] }],
  ["property --runs 9 --first 2", "property", { ...COMMON, runs: 9, first: 2 }],
  ["merge a b --out c", "merge", { words: ["a", "b"], out: "c" }],
  ["mutants x --seeds 9", "mutants", { jobs: null, words: ["x"], seeds: 9 }],
])("parses the simulator command line `%s`", (text, name, asked) => {
  expect(parseArguments(text.split(" "))).toMatchObject({ kind: "command", name, asked });
});

test("runs the demo when there are no arguments", () => {
  expect(parseArguments([])).toMatchObject({ kind: "command", name: "demo", asked: { jobs: null } });
});

test("parses --mutant, --jobs and --no-shrink", () => {
  const parsed = parseArguments("--seed 1 --mutant winner_reversed --jobs 2 --no-shrink".split(" "));
  expect(parsed).toMatchObject({ asked: { mutant: "winner_reversed", jobs: 2, shrink: false } });
});

test("shows the general or per-command help wherever --help appears", () => {
  const all = parseArguments(["--seed", "1", "--help"]);
  for (const [name, { summary, usage }] of COMMANDS) {
    const row = `\n  ${name.padEnd("choose-scripts".length)}  ${summary}\n`;
    expect(all).toMatchObject({ kind: "help", text: expect.stringContaining(row) as string });
    expect(parseArguments([name, "-h"])).toEqual({ kind: "help", text: `${usage(name)}\n` });
  }
  expect(parseArguments(["why", "--help"])).toMatchObject({
    kind: "help",
    text: expect.stringMatching(/^Usage: npm run sim -- why /) as string,
  });
});

test("every example in the help is a valid command line", () => {
  const lines = [...COMMANDS].flatMap(([name, { examples }]) => examples.map((each) => `${name} ${each}`));
  expect(lines.length).toBeGreaterThan(15);
  for (const line of lines) {
    const words = Array.from(line.matchAll(/'([^']*)'|\S+/g), ([word, quoted]) => quoted ?? word);
    expect(parseArguments(words), line).toMatchObject({ kind: "command" });
  }
});

test.each([
  "--shard 4/3 --seed 1",
  "--trace xml --seed 1",
  "--trace ndjson --seeds 1..2",
  "--html p --seeds 1..2",
  "--diagram --seeds 1..2",
  "run a.sim --trace ndjson --html p",
  "run a.sim --trace ndjson --diagram",
  "run a.sim --html",
  "hunt --minutes x",
  "hunt --since HEAD --seeds 1..9",
  "hunt --minutes 1 --seeds 1..9",
  "keep --seed 1",
  "why",
  "merge",
  "replay --seed 1",
  "--seed",
  "--seed x",
  "--seed -1",
  "--seed 1 --seed 2",
  "--seed 1 --seeds 1..2",
  "--seeds 5",
  "--seeds 5..4",
  "--seeds 1..2..3",
  "--seed 1 --jobs 0",
  "--seed 1 --mutant",
  "fork --seed 1",
  "fork --seed 1 --at soon",
  "fork --seed 1 --at 1s --lines x --futures 1..2",
  "compare --a gossipFanout=2",
  "compare --b gossipFanout",
  "compare --b gossipfanout=2",
  "compare --b nodes=0",
  "map",
  "map a --seeds 1..2",
  "property --runs 0",
  "--sed 1",
  "42",
])("rejects the invalid command line `%s` with an explanation", (text) => {
  const parsed = parseArguments(text.split(" ").filter((word) => word !== ""));
  expect(parsed).toMatchObject({ kind: "wrong", what: expect.stringMatching(/\w+ .*\w+/) as string });
});

test("suggests `run` if a script is given in place of a command", () => {
  expect(parseArguments(["a.sim"])).toMatchObject({ what: expect.stringContaining("use `run a.sim`") });
});
