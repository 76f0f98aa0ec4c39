/** The `fork` command: replays a run up to a given time, then continues it with different faults. */
import type { RunReport } from "../../runner/checking/check-script.ts";
import { withGeneratedContinuation, withContinuation } from "../../scenarios/generators/fork-script.ts";
import { parseScript } from "../../scenarios/script/parse-script.ts";
import { scriptOfSeed } from "../../scenarios/fast-check/seed-range.ts";
import { printTime } from "../../scenarios/script/print-time.ts";
import { printScript, type Script } from "../../scenarios/script/script.ts";
import { failureCodeOf } from "../output/failure-code.ts";
import { defineCommand, EXIT, requiredOption, optional, printLine, SimUsageError } from "../command-spec.ts";
import { runTasks } from "../workers/task-runner.ts";
import {
  asSeeds,
  asText,
  asTime,
  FILE_ARGUMENT,
  JOBS_OPTION,
  MUTANT_OPTION,
  SINGLE_RUN_OPTIONS,
  type SeedRange,
  type RunTarget,
  parseRunTarget,
} from "../options.ts";
import { readScript } from "../workers/workload.ts";

const DEFAULT_CONTINUATION_SEEDS: SeedRange = { kind: "seeds", from: 1, to: 32 };

type Continuation = { readonly name: string; readonly script: Script };

export const fork = defineCommand({
  summary: "Continue a run from a given time with different faults",
  examples: ["--seed 7 --at 2s --lines 'crash n1 disk=weak; at 4s start n1'"],
  about: `Replays a run up to a given time, then continues it with different faults. Prints the digest of the shared
prefix, the number of continuations that fail, and one script for each kind of failure.`,
  words: FILE_ARGUMENT,
  options: {
    ...SINGLE_RUN_OPTIONS,
    "--at": requiredOption("TIME", asTime, "the time of the fork, such as 2s or 1500ms"),
    "--lines": optional(
      "'LINE; LINE'",
      asText,
      "continue with these script lines; a line without a time runs at the fork",
    ),
    "--futures": optional(
      "A..B",
      asSeeds,
      "continue with the faults of these seeds and the original uploads (default: 1..32)",
    ),
    ...MUTANT_OPTION,
    ...JOBS_OPTION,
  },
  derive(values) {
    if (values.lines !== null && values.futures !== null)
      throw new SimUsageError("give either --lines or --futures, not both");
    return { what: parseRunTarget(values) };
  },
  async run({ what, at, lines, futures: seeds, ...workerOptions }) {
    const script = await loadScript(what);
    const futures =
      lines === null
        ? generateContinuations(script, at, seeds ?? DEFAULT_CONTINUATION_SEEDS)
        : [parseContinuation(script, at, lines)];
    const tasks = futures.map((future) => ({ of: { script: printScript(future.script) }, past: at }));
    const reports = await runTasks(workerOptions, tasks, { count: tasks.length, all: true });
    printLine(describeFork(futures, reports, at));
    return reports.every(({ defect }) => defect === null) ? EXIT.ok : EXIT.violation;
  },
});

async function loadScript(target: RunTarget): Promise<Script> {
  if (target.kind === "seeds") return await scriptOfSeed(target.from);
  const parsed = parseScript(await readScript(target));
  if (!parsed.ok) throw new SimUsageError(`${target.file}:${parsed.line}: ${parsed.what}`);
  return target.seeds === undefined ? parsed.script : { ...parsed.script, seed: target.seeds.from };
}

function generateContinuations(script: Script, at: number, { from, to }: SeedRange): readonly Continuation[] {
  return Array.from({ length: to - from + 1 }, (_, nth) => ({
    name: `future ${from + nth}`,
    script: withGeneratedContinuation(script, at, from + nth),
  }));
}

function parseContinuation(script: Script, at: number, lines: string): Continuation {
  const text = lines
    .split(";")
    .map((line) => line.trim())
    .map((line) => (line === "" || line.startsWith("at ") ? line : `at ${printTime(at)} ${line}`));
  const parsed = parseScript(text.join("\n"));
  if (!parsed.ok) throw new SimUsageError(`--lines: line ${parsed.line}: ${parsed.what}`);
  const early = parsed.script.lines.find((line) => line.at < at);
  if (early !== undefined)
    throw new SimUsageError(`--lines: ${printTime(early.at)} is before ${printTime(at)}`);
  return { name: "the other future", script: withContinuation(script, at, parsed.script.lines) };
}

export function describeFork(
  futures: readonly Continuation[],
  reports: readonly RunReport[],
  at: number,
): string {
  const prefixDigests = new Set(reports.map(({ past }) => past ?? "of a run that failed already"));
  const failing = reports.filter(({ defect }) => defect !== null).length;
  const codes = reports.map(failureCodeOf);
  const failureSections = reports.flatMap(({ defect, script }, nth) => {
    const code = codes[nth] ?? null;
    if (code === null || codes.indexOf(code) < nth) return [];
    const names = futures.flatMap(({ name }, each) => (codes[each] === code ? [name] : []));
    const detail = defect?.kind === "violation" ? defect.failure.detail : code;
    return [`\n${code}: ${names.length}: ${names.join(", ")}`, `${names[0]}: ${detail}`, script.trimEnd()];
  });
  return [
    `${reports.length} futures from ${printTime(at)}; the shared prefix has the digest ${[...prefixDigests].join(" and ")}`,
    `${reports.length - failing} passed, ${failing} failed`,
    ...failureSections,
  ].join("\n");
}
