/**
 * Lists the scripts and test files that `mutate` runs.
 *
 * Three test files of CI each run hundreds of scripts. Their scripts are listed one by one instead, so that a mutant runs
 * only with those in which it acts. A script must not be checked more strictly here than in its test file.
 */
import { readdirSync } from "node:fs";
import { posix } from "node:path";
import {
  allSequences,
  SEQUENCE_SERVERS_MAX,
  scriptOfSequence,
} from "../../../scenarios/fast-check/command-sequences.ts";
import { allMutants, readProjectSource, scriptVariantsOf } from "../mutant-file.ts";

export type FixedScript = {
  /** The script's own file, or the test file that generates it. */
  readonly file: string;
  readonly name: string;
  readonly text: string;
  readonly twice?: boolean;
  /** If present, the cluster must converge, with exactly this many paths excused. */
  readonly excused?: number;
  /** If true, every line must have an effect. */
  readonly forbidsIdleLines?: boolean;
};

const REGRESSIONS = "test/simulation/regressions";
const BEHAVIOUR = "test/simulation/behaviour";
const SCRIPT_TESTS = [
  "test/simulation/regression-scripts-1.test.ts",
  "test/simulation/regression-scripts-2.test.ts",
  "test/simulation/behaviour-scripts.test.ts",
];
const SEQUENCES_TEST = "test/simulation/command-sequences.test.ts";
const PLANTED_BUGS_TEST = "test/simulation/mutants/mutant-detection.test.ts";

/** These tests read or package the kernel's source text, which the switches change. */
const SOURCE_TESTS = ["test/repo", "test/simulation/mutants", "test/integration/npm-package.test.ts"];
/** Hits in other processes are not recorded, so tests that import these modules are omitted. */
const COMPILED_PROGRAM_IMPORT = /(ensure-built|cluster-rig)\.ts"/;
const SIMULATOR_PROCESS_IMPORT = /(run-simulator|workers\/(task-runner|bundle|pool))\.ts"/;

export function listCiScripts(): readonly FixedScript[] {
  const files = listFiles(/\.sim$/, [REGRESSIONS, BEHAVIOUR]).map((file): FixedScript => {
    const text = readProjectSource(file);
    const twice = /^\/\/ runs: twice$/m.test(text);
    const excused = Number(/^\/\/ excused: (\d+)$/m.exec(text)?.[1] ?? 0);
    return { file, name: file, text, twice, excused, forbidsIdleLines: isUnder(file, BEHAVIOUR) };
  });
  const sequences = allSequences(2, SEQUENCE_SERVERS_MAX).map((sequence, at) => ({
    file: SEQUENCES_TEST,
    name: `${SEQUENCES_TEST} > sequence ${at + 1}`,
    text: scriptOfSequence(sequence),
  }));
  // Scripts with a range are omitted, because CI checks only the variant that detects the planted bug.
  const planted = allMutants().flatMap(({ name, script }) => {
    const [text, other] = script === null ? [] : scriptVariantsOf(script);
    if (text === undefined || other !== undefined || files.some((each) => each.text === text)) return [];
    return [{ file: PLANTED_BUGS_TEST, name: `${PLANTED_BUGS_TEST} > ${name}`, text }];
  });
  return [...files, ...sequences, ...planted];
}

export function listUnitTests(): readonly string[] {
  return listTests("test/unit").filter((file) => !COMPILED_PROGRAM_IMPORT.test(readProjectSource(file)));
}

/** Returns the unit tests, and the other test files of CI that run the kernel in their own process. */
export function listCiTests(): readonly string[] {
  const others = listTests("test").filter(
    (file) =>
      !["test/unit", ...SCRIPT_TESTS, ...SOURCE_TESTS].some((path) => isUnder(file, path)) &&
      !startsKernelProcess(file),
  );
  return [...listUnitTests(), ...others];
}

/** Examines the imports of a test file and of its helpers. */
function startsKernelProcess(test: string): boolean {
  const files = new Set([test]);
  for (const file of files) {
    const text = readProjectSource(file);
    if (COMPILED_PROGRAM_IMPORT.test(text) || SIMULATOR_PROCESS_IMPORT.test(text)) return true;
    for (const [, path = ""] of text.matchAll(/^(?:import .*|\}) from\s"(\..*\.ts)";$/gm)) {
      const imported = posix.join(file, "..", path);
      if (isUnder(imported, "test")) files.add(imported);
    }
  }
  return false;
}

export function isUnder(file: string, path: string): boolean {
  return `${file}/`.startsWith(posix.normalize(`${path}/`));
}

export function listSources(...directories: readonly string[]): readonly string[] {
  return listFiles(/\.(ts|story)$/, directories);
}

function listTests(directory: string): readonly string[] {
  return listFiles(/\.(test\.ts|story)$/, [directory]);
}

function listFiles(pattern: RegExp, directories: readonly string[]): readonly string[] {
  return directories.flatMap((directory) =>
    readdirSync(new URL(`../../../../${directory}`, import.meta.url), { recursive: true, encoding: "utf8" })
      .filter((name) => pattern.test(name))
      .map((name) => `${directory}/${name}`)
      .toSorted((a, b) => (a < b ? -1 : 1)),
  );
}
