/**
 * Lists the scripts and test files that `mutate` runs.
 *
 * One test file of `.ci/run` runs hundreds of scripts. They are listed one by one instead, so that a mutant runs only with
 * those in which it acts.
 */
import { readdirSync } from "node:fs";
import { posix } from "node:path";
import { listTestFiles } from "../../../../test/support/tiers.ts";
import { type FixedScript, listFixedScripts } from "../../coverage/fixed-scripts.ts";
import { readProjectSource } from "../mutant-file.ts";

const SCRIPTS_TEST = "test/simulation/chosen-scripts.test.ts";
/** These tests read or package the kernel's source text, which the switches change. */
const SOURCE_TESTS = ["test/repo", "test/simulation/mutants", "test/integration/npm-package.test.ts"];
/** Hits in other processes are not recorded, so tests that import these modules are omitted. */
const COMPILED_PROGRAM_IMPORT = /(ensure-built|cluster-rig)\.ts"/;
const SIMULATOR_PROCESS_IMPORT = /(run-simulator|workers\/(task-runner|bundle|pool))\.ts"/;

export function listCiScripts(): readonly FixedScript[] {
  return listFixedScripts().filter(({ isDeferred }) => !isDeferred);
}

export function listUnitTests(): readonly string[] {
  return listTestFiles()
    .map(({ path }) => path)
    .filter(isInProcessUnitTest);
}

/** Returns the test files of `.ci/run` that run the kernel in their own process. */
export function listCiTests(): readonly string[] {
  const isOmitted = (file: string): boolean =>
    [SCRIPTS_TEST, ...SOURCE_TESTS].some((path) => isUnder(file, path)) || startsKernelProcess(file);
  return listTestFiles()
    .filter(({ tier }) => tier !== "full")
    .map(({ path }) => path)
    .filter((file) => isInProcessUnitTest(file) || !isOmitted(file));
}

function isInProcessUnitTest(file: string): boolean {
  return isUnder(file, "test/unit") && !COMPILED_PROGRAM_IMPORT.test(readProjectSource(file));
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
  return directories.flatMap((directory) =>
    readdirSync(new URL(`../../../../${directory}`, import.meta.url), { recursive: true, encoding: "utf8" })
      .filter((name) => /\.(ts|story)$/.test(name))
      .map((name) => `${directory}/${name}`)
      .toSorted((a, b) => (a < b ? -1 : 1)),
  );
}
