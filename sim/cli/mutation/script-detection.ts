/** Checks the script that a mutant's file records: it must fail with the mutant, and pass without it. */
import { failureCodeOf } from "../output/failure-code.ts";
import { runTask } from "../workers/task-runner.ts";
import { type Mutant, type RecordedScript, scriptVariantsOf } from "./mutant-file.ts";

export type MutantWithScript = Mutant & { readonly script: RecordedScript };

export type ScriptVerdict = { readonly isDetected: boolean; readonly description: string };

export function hasScript(bug: Mutant): bug is MutantWithScript {
  return bug.script !== null;
}

/**
 * Runs the variants of the script until one detects the mutant. Call it inside `withWarmWorkers`.
 * @param isKnownToPass skips the run without the mutant, because another check makes it
 */
export async function detectByScript(bug: MutantWithScript, isKnownToPass = false): Promise<ScriptVerdict> {
  const { oracles } = bug.script;
  let description = "SURVIVED its script";
  for (const script of scriptVariantsOf(bug.script)) {
    const task = {
      of: { script },
      hashed: false,
      detailed: false,
      twice: oracles.includes("nondeterminism"),
    };
    const code = failureCodeOf(await runTask({ mutant: [bug] }, task));
    if (code === null) continue;
    const baseline = isKnownToPass ? null : failureCodeOf(await runTask({}, task));
    if (baseline !== null)
      return { isDetected: false, description: `its script FAILS WITHOUT IT, with ${baseline}:\n${script}` };
    // An invariant may notice the bug before the script reaches its `expect` line.
    if (oracles.includes(code) || oracles.includes("expectation_failed"))
      return { isDetected: true, description: `script, ${code}` };
    description = `its script fails with ${code} INSTEAD OF ${oracles.join(" or ")}:\n${script}`;
  }
  return { isDetected: false, description };
}
