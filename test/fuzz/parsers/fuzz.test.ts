/**
 * Replays the stored corpus and briefly fuzzes each target. Also tests the fuzzer itself against deliberately broken
 * decoders: it must find the bug, print a command that reproduces it, and exit with status 1.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { createFuzzer, type FuzzFinding, checkInput, shrink } from "./engine.ts";
import { plantedCrash } from "./targets/deliberately-broken.ts";
import { corpusOf, loadTarget, TARGET_NAMES } from "./target-registry.ts";

const SHORT_RUN_BATCHES = 10;
const FUZZ = ["--import", "tsx", "test/fuzz/parsers/main.ts"];

let directory = "";
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "fuzz-"));
});
afterAll(() => rmSync(directory, { recursive: true }));

const describeFinding = (finding: FuzzFinding | null) => finding && `${finding.kind}: ${finding.detail}`;

describe.each(TARGET_NAMES)("fuzz target %s", (name) => {
  test("the parser neither crashes nor hangs on any input in its stored fuzzing corpus", async () => {
    const target = await loadTarget(name);
    if (target === null) throw new Error("no such target");
    const corpus = corpusOf(name);
    expect(corpus.length).toBeGreaterThan(0);
    for (const { file, input } of corpus)
      expect([file, describeFinding(checkInput(target, input))]).toEqual([file, null]);
  });

  test("a short fuzzing run finds no bug in the parser and reaches more than three distinct parse outcomes", async () => {
    const target = await loadTarget(name);
    if (target === null) throw new Error("no such target");
    const fuzzer = createFuzzer(target, target.seeds(), 1);
    for (let batch = 0; batch < SHORT_RUN_BATCHES; batch++)
      expect(describeFinding(fuzzer.batch(50))).toBeNull();
    expect(fuzzer.executions()).toBeGreaterThan(50);
    expect(fuzzer.outcomes.size).toBeGreaterThan(3);
  });
});

test("the fuzzer generates the same inputs for the same seed", () => {
  const generateInputs = () => {
    const inputs: string[] = [];
    const record = (input: Uint8Array) => void inputs.push(Buffer.from(input).toString("hex"));
    createFuzzer(plantedCrash, plantedCrash.seeds(), 7, null, record).batch(500);
    return inputs;
  };
  expect(generateInputs()).toEqual(generateInputs());
  expect(new Set(generateInputs()).size).toBeGreaterThan(200);
});

test("the fuzzer finds a planted crash and minimises the input that triggers it", () => {
  const crashingTarget = { ...plantedCrash, run: crashAt(0x9f) };
  const fuzzer = createFuzzer(crashingTarget, crashingTarget.seeds(), 1);
  let finding: FuzzFinding | null = null;
  while (finding === null && fuzzer.executions() < 20_000) finding = fuzzer.batch(500);
  if (finding === null) throw new Error("not found");
  expect(finding.detail).toMatch("planted");
  expect(shrink(crashingTarget, finding, 1_000).input).toEqual(Uint8Array.of(0x9f));
});

function crashAt(byte: number): (input: Uint8Array) => string {
  return (input) => {
    if (input.includes(byte)) throw new Error("planted");
    return "ok";
  };
}

test("the fuzz command saves the failing input, prints a working replay command and exits with status 1 when it finds a bug", () => {
  const ended = spawnSync(
    process.execPath,
    [...FUZZ, "planted-crash", "--seed", "3", "--seconds", "40", "--out", directory],
    { encoding: "utf8" },
  );
  expect(ended.stderr).toBe("");
  expect(ended.status).toBe(1);
  expect(ended.stdout).toMatch(/planted-crash: seed 3\n/);
  const file = /--replay (\S+)/.exec(ended.stdout)?.[1] ?? "";
  const again = spawnSync(process.execPath, [...FUZZ, "planted-crash", "--replay", file], {
    encoding: "utf8",
  });
  expect([again.status, again.stdout]).toEqual([
    1,
    expect.stringMatching(/^planted-crash: crash: Error: planted/),
  ]);
});

test("the fuzz command lists all targets in --help, and exits with status 64 for invalid arguments", () => {
  const help = execFileSync(process.execPath, [...FUZZ, "--help"], { encoding: "utf8" });
  for (const name of TARGET_NAMES) expect(help).toContain(name);
  for (const [args, text] of [
    [["nothing"], 'no target "nothing"; see --list'],
    [["cbor", "--seconds", "x"], "--seconds x: expected a positive integer"],
    [["cbor", "--replay", "none"], "ENOENT: no such file or directory, open 'none'"],
  ] as const) {
    const ended = spawnSync(process.execPath, [...FUZZ, ...args], { encoding: "utf8" });
    expect([ended.status, ended.stderr]).toEqual([
      64,
      `fuzz: ${text}\nFor usage, run: npm run fuzz -- --help\n`,
    ]);
  }
});
