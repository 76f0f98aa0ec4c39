/**
 * Runs the named tests of many mutants in one Vitest process, because starting one takes far longer than a test.
 *
 * The sources get run-time switches, and each mutant gets a copy of its test file, for which the setup file switches it
 * on. A switch has no effect on a constant, at load time or in another process, so the mutants that survive are then
 * applied to the sources one at a time.
 */
import { appendFile, cp, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { readProjectSource } from "./mutant-file.ts";
import { createMutantSwitches, STATE_MODULE_PATH } from "./mutant-switching.ts";
import {
  isNamedTestOf,
  type MutantVerdict,
  type MutantWithTest,
  runTests,
  SETUP_FILE,
  testMutants,
} from "./test-runner.ts";

const SHARED_RUN_TIMEOUT_MS = 600_000;

/** Yields a verdict for each mutant. `directory` is a copy of the sources. */
export async function* testMutantsWithSwitches(
  directory: string,
  mutants: readonly MutantWithTest[],
  abortSignal: AbortSignal,
): AsyncGenerator<readonly [MutantWithTest, MutantVerdict]> {
  const { files, rewrite, settingOf } = createMutantSwitches(mutants);
  for (const file of files) await writeFile(join(directory, file), rewrite(file, readProjectSource(file)));
  const settings: Record<string, readonly number[]> = {};
  for (const mutant of mutants) {
    const copy = join(directory, withCopiedTest(mutant).test.file);
    await cp(join(directory, mutant.test.file), copy);
    settings[copy] = settingOf([mutant]).versions;
  }
  const setting = `${JSON.stringify(settings)}[(await import("vitest")).expect.getState().testPath] ?? []`;
  await appendFile(
    join(directory, SETUP_FILE),
    `(await import(${STATE_MODULE_PATH})).setActiveMutants(${setting});`,
  );
  const run = await runTests(
    directory,
    [...mutants, ...mutants.map(withCopiedTest)],
    SHARED_RUN_TIMEOUT_MS,
    abortSignal,
  );
  for (const file of [...files, SETUP_FILE]) await writeFile(join(directory, file), readProjectSource(file));

  const has = (status: string, mutant: MutantWithTest): boolean =>
    typeof run !== "string" && run.some((each) => each.status === status && isNamedTestOf(each, mutant));
  const survivors: MutantWithTest[] = [];
  for (const mutant of mutants) {
    const passesWithout = has("passed", mutant) && !has("failed", mutant);
    if (passesWithout && has("failed", withCopiedTest(mutant))) yield [mutant, "killed"];
    else survivors.push(mutant);
  }
  if (survivors.length > 0) yield* testMutants(directory, survivors, abortSignal);
}

/** The copy is a sibling of the test file, so that its imports resolve. */
function withCopiedTest(mutant: MutantWithTest): MutantWithTest {
  const { file, title } = mutant.test;
  return { ...mutant, test: { file: join(dirname(file), `${mutant.name}.${basename(file)}`), title } };
}
