/**
 * Entry point of `npm run bench`. Compares Ciruela with alternative tools by running each as a separate process on this
 * machine; see `--help`. It prints the results, and a missed target does not fail the run.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { reportUsageError } from "../support/script-arguments.ts";
import { BENCHMARK_GROUPS } from "./workload-list.ts";
import { describeMachine, missingPrograms } from "./machine-description.ts";
import {
  HELP,
  TIME_BUDGET_MINUTES,
  type BenchOptions,
  parseOptions,
  DEFAULT_ROUNDS,
  MIN_ROUNDS,
} from "./options.ts";
import { formatResultsSection, writePerformanceDoc } from "./performance-doc.ts";
import { formatCostsTable, formatHeadlineTable, resultsToJson, formatTargetsTable } from "./result-tables.ts";
import type { BenchmarkGroup, BenchmarkResult } from "./results.ts";
import { createWorkDirectory } from "./harness/work-directory.ts";

process.exitCode = await main();

async function main(): Promise<number> {
  const parsed = parseOptions(process.argv.slice(2));
  if (parsed.kind === "help") {
    process.stdout.write(HELP);
    return 0;
  }
  if (parsed.kind === "wrong") return reportUsageError("bench", parsed.what);
  const { options } = parsed;
  const print = (text: string): void => void (options.json ? process.stderr : process.stdout).write(text);
  const workDirectory = createWorkDirectory(options.parent);
  if (workDirectory === null)
    return reportUsageError(
      "bench",
      `--dir ${options.parent}: cannot create a directory there; choose another location`,
    );
  const machine = describeMachine(workDirectory);
  const missing = missingPrograms();
  print(`${machine}\n`);
  if (options.scale > 1) print(`Sizes are divided by ${options.scale}: the figures are only indicative.\n`);
  if (missing.length > 0) print(`Not installed, so not compared: ${missing.join(", ")}\n`);

  const rows: BenchmarkResult[] = [];
  const failed: string[] = [];
  for (const [at, group] of BENCHMARK_GROUPS.entries()) {
    const ids = Object.keys(group.rows).filter((id) => options.rows.has(id));
    if (ids.length === 0) continue;
    try {
      const measured = await measure(group, join(workDirectory, String(at)), options);
      const wanted = measured.filter(({ id }) => ids.includes(id));
      rows.push(...wanted);
      const costs = formatCostsTable(wanted);
      if (costs !== "") print(`\n${costs}`);
    } catch (error) {
      failed.push(...ids);
      process.stderr.write(
        `bench: ${ids.join(", ")}: ${error instanceof Error ? error.message : String(error)}\n`,
      );
    }
  }
  const targets = formatTargetsTable(rows);
  print(`\n${targets}`);
  if (options.json)
    process.stdout.write(`${JSON.stringify({ machine, missing, rows: resultsToJson(rows) })}\n`);
  if (options.writesDocs && failed.length === 0)
    writePerformanceDoc(
      formatResultsSection({
        machine,
        rounds: options.rounds ?? DEFAULT_ROUNDS,
        table: formatHeadlineTable(rows),
      }),
    );
  return failed.length === 0 ? 0 : 1;
}

function measure(
  group: BenchmarkGroup,
  directory: string,
  options: BenchOptions,
): Promise<readonly BenchmarkResult[]> {
  mkdirSync(directory);
  return group.measure({
    directory,
    scale: options.scale,
    files: options.files,
    megabytes: options.megabytes,
    changes: options.changes,
    roundTripMs: options.roundTripMs,
    baselineCheckout: options.before,
    isSelected: (id) => options.rows.has(id),
    rounds: () => roundNumbers(Object.keys(group.rows), options.rounds),
  });
}

/**
 * Yields round numbers. Without `--rounds`, it skips rounds that would exceed the time budget once the minimum has run.
 */
function* roundNumbers(ids: readonly string[], requestedRounds: number | null): Iterable<number> {
  let longestMs = 0;
  for (let round = 0; round < (requestedRounds ?? DEFAULT_ROUNDS); round++) {
    const start = performance.now(); // Milliseconds since this process started.
    if (requestedRounds === null && round >= MIN_ROUNDS && start + longestMs > TIME_BUDGET_MINUTES * 60_000)
      return;
    process.stderr.write(`${ids.join(", ")}: round ${round + 1}\n`);
    yield round;
    longestMs = Math.max(longestMs, performance.now() - start);
  }
}
