/** Saves the failures of a hunt as script files, which `replay`, `why` and `keep` accept. */
import { mkdirSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import type { RunReport } from "../../runner/checking/check-script.ts";
import { SimUsageError } from "../command-spec.ts";
import { runTask, type WorkerOptions } from "../workers/task-runner.ts";
import { failureCodeOf, smallestScriptOf } from "./failure-code.ts";
import { summarizeFailure } from "./failure-groups.ts";
import { formatFailingScript } from "./script-header.ts";
import { toSeedResult } from "./seed-result.ts";

export type FailureSaver = {
  /** Writes the script of a failed run at once, so that an interrupted hunt does not lose it. */
  save(name: string, report: RunReport): void;
  /** Replaces the scripts of the shortest runs of each invariant with reduced ones. */
  reduce(): Promise<void>;
};

/** One bug may fail hundreds of seeds, and reducing a script takes up to minutes. */
const REDUCED_PER_INVARIANT = 3;
const SHRINK_RUNS_MAX = 500;

export function createFailureSaver(directory: string, options: WorkerOptions): FailureSaver {
  try {
    mkdirSync(directory, { recursive: true });
  } catch (error) {
    throw new SimUsageError(`--save cannot create ${directory}: ${(error as Error).message}`);
  }
  const failures: { readonly name: string; readonly report: RunReport }[] = [];
  function write(name: string, report: RunReport): string {
    const code = failureCodeOf(report);
    const file = join(directory, `${code}-${basename(name).replace(/(\.sim)?\W+/g, "-")}.sim`);
    const origin = summarizeFailure(toSeedResult(name, report));
    writeFileSync(file, `// Found by ${origin}\n${formatFailingScript(report, options)}`);
    return file;
  }
  return {
    save(name, report) {
      failures.push({ name, report });
      process.stderr.write(`saved ${write(name, report)}\n`);
    },
    async reduce() {
      const counts = new Map<string, number>();
      for (const { name, report } of failures.toSorted((a, b) => a.report.steps - b.report.steps)) {
        if (report.defect?.kind !== "violation") continue;
        const { code } = report.defect.failure;
        counts.set(code, (counts.get(code) ?? 0) + 1);
        if ((counts.get(code) ?? 0) > REDUCED_PER_INVARIANT) continue;
        const of = { script: smallestScriptOf(report) };
        const reduced = await runTask(options, { of, shrinkRunsMax: SHRINK_RUNS_MAX });
        if (failureCodeOf(reduced) === code) process.stderr.write(`saved ${write(name, reduced)}\n`);
      }
    },
  };
}
