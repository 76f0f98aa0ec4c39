/**
 * Entry point of `npm run interop`, which tests interoperability with other implementations. See `--help` for the
 * options and docs/reference/compatibility.md for the purpose.
 */
import { SIGNAL_EXIT_STATUS, isInHub, runInHub } from "../../support/rig/test-network.ts";
import { HELP, type InteropOptions, parseOptions } from "./options.ts";
import { killProcessGroups } from "../../support/rig/child-processes.ts";
import {
  formatRowResult,
  listLine,
  rowResultToJson,
  summaryLine,
  summaryOf,
  formatRowFailure,
} from "./report.ts";
import type { InteropRow } from "./harness/row.ts";
import { parseScriptOptions, reportUsageError } from "../../support/script-arguments.ts";
import { ROWS } from "./all-rows.ts";
import { runRows, stopAllRows } from "./runner.ts";

process.exitCode = await main();

async function main(): Promise<number> {
  const options = parseScriptOptions("interop", HELP, parseOptions);
  const unmatched = options.only.find((pattern) => !ROWS.some((row) => matches(row, pattern)));
  if (unmatched !== undefined)
    return reportUsageError("interop", `--only ${unmatched}: no such row; use --list to see the rows`);
  const { only } = options;
  const rows = ROWS.filter((row) => only.length === 0 || only.some((pattern) => matches(row, pattern)));
  if (options.list) {
    process.stdout.write(rows.map((row) => `${listLine(row)}\n`).join(""));
    return 0;
  }
  if (options.netns && !isInHub()) {
    const status = await runInHub("--netns");
    return typeof status === "number" ? status : reportUsageError("interop", status);
  }
  return runAndReport(rows, options);
}

async function runAndReport(
  rows: readonly InteropRow[],
  { plant, json, ...options }: InteropOptions,
): Promise<number> {
  for (const [signal, status] of Object.entries(SIGNAL_EXIT_STATUS))
    process.once(signal, () => void stopAllRows().then(() => process.exit(status)));
  process.once("exit", killProcessGroups);
  const startedAt = performance.now();
  let done = 0;
  const results = await runRows(rows, { ...options, plant }, (result) => {
    done += 1;
    const text = json ? JSON.stringify(rowResultToJson(result, plant)) : formatRowResult(result, plant);
    process.stdout.write(`${text}\n`);
    process.stderr.write(`${formatRowFailure(result)}${done} of ${rows.length}\r`);
  });
  process.stderr.write("\n");
  const summary = summaryOf(results, (performance.now() - startedAt) / 1_000, plant);
  process.stdout.write(`${json ? JSON.stringify(summary) : summaryLine(summary)}\n`);
  return summary.red === 0 ? 0 : 1;
}

function matches({ id }: InteropRow, pattern: string): boolean {
  return pattern.endsWith("*") ? id.startsWith(pattern.slice(0, -1)) : id === pattern;
}
