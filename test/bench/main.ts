/**
 * Entry point of `npm run bench`. Compares Ciruela with alternative tools by running each as a separate process on this
 * machine; see `--help`. It prints the results, and a missed target does not fail the run.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { wrongUsage } from "../usage.ts";
import { GROUPS } from "./groups.ts";
import { machineOf, missingPrograms } from "./machine.ts";
import { HELP, MINUTES, type Options, parseOptions, ROUNDS, ROUNDS_LEAST } from "./options.ts";
import { measuredText, writePage } from "./page.ts";
import { costsOf, headlineOf, objectOf, targetsOf } from "./print.ts";
import type { Group, Row } from "./row.ts";
import { openWorkplace } from "./workplace.ts";

process.exitCode = await main();

async function main(): Promise<number> {
  const parsed = parseOptions(process.argv.slice(2));
  if (parsed.kind === "help") {
    process.stdout.write(HELP);
    return 0;
  }
  if (parsed.kind === "wrong") return wrongUsage("bench", parsed.what);
  const { options } = parsed;
  const say = (text: string): void => void (options.json ? process.stderr : process.stdout).write(text);
  const workplace = openWorkplace(options.parent);
  if (workplace === null)
    return wrongUsage("bench", `--dir ${options.parent}: no folder can be made there, choose another place`);
  const machine = machineOf(workplace);
  const missing = missingPrograms();
  say(`${machine}\n`);
  if (options.scale > 1) say(`Sizes are divided by ${options.scale}: the figures are only for a look.\n`);
  if (missing.length > 0) say(`Not installed, so not compared: ${missing.join(", ")}\n`);

  const rows: Row[] = [];
  const failed: string[] = [];
  for (const [at, group] of GROUPS.entries()) {
    const ids = Object.keys(group.rows).filter((id) => options.rows.has(id));
    if (ids.length === 0) continue;
    try {
      const measured = await measure(group, join(workplace, String(at)), options);
      const wanted = measured.filter(({ id }) => ids.includes(id));
      rows.push(...wanted);
      const costs = costsOf(wanted);
      if (costs !== "") say(`\n${costs}`);
    } catch (error) {
      failed.push(...ids);
      process.stderr.write(
        `bench: ${ids.join(", ")}: ${error instanceof Error ? error.message : String(error)}\n`,
      );
    }
  }
  const targets = targetsOf(rows);
  say(`\n${targets}`);
  if (options.json) process.stdout.write(`${JSON.stringify({ machine, missing, rows: objectOf(rows) })}\n`);
  if (options.writesDocs && failed.length === 0)
    writePage(measuredText({ machine, rounds: options.rounds ?? ROUNDS, table: headlineOf(rows) }));
  return failed.length === 0 ? 0 : 1;
}

function measure(group: Group, folder: string, options: Options): Promise<readonly Row[]> {
  mkdirSync(folder);
  return group.measure({
    directory: folder,
    scale: options.scale,
    files: options.files,
    megabytes: options.megabytes,
    baselineCheckout: options.before,
    isSelected: (id) => options.rows.has(id),
    rounds: () => roundsOf(Object.keys(group.rows), options.rounds),
  });
}

/**
 * Yields round numbers. Without `--rounds`, it skips rounds that would exceed the time budget once the minimum has run.
 */
function* roundsOf(ids: readonly string[], asked: number | null): Iterable<number> {
  let longestMs = 0;
  for (let round = 0; round < (asked ?? ROUNDS); round++) {
    const start = performance.now(); // Milliseconds since this process started.
    if (asked === null && round >= ROUNDS_LEAST && start + longestMs > MINUTES * 60_000) return;
    process.stderr.write(`${ids.join(", ")}: round ${round + 1}\n`);
    yield round;
    longestMs = Math.max(longestMs, performance.now() - start);
  }
}
