/**
 * Entry point of `npm run conflicts`, which tests random schedules of conflicting uploads. See `--help` for the
 * options.
 */
import { EXIT } from "../../../sim/cli/command-spec.ts";
import { startProgress } from "../../../sim/cli/output/progress.ts";
import { EXIT_USAGE, parseScriptOptions } from "../../support/script-arguments.ts";
import { parseOptions, DEFAULT_SCHEDULES, search } from "./search.ts";

const EXIT_FOUND = 1;

const HELP = `Usage: npm run conflicts -- [options]

Random schedules of uploads to one path of 3 to 7 servers: several images, equal timestamps, the same image signed again
and by another key, slow lines and disks, a split. Each has to end with the calculated winner, and all its signatures, on
every server, and no server may show an older version than before. The kernels are those of production; lines, disks and
signatures cost nothing.

  --schedules N   how many (${DEFAULT_SCHEDULES})
  --seed N        of the first; the others follow (1)
  --jobs N        processes side by side; one a processor
  --mutant NAME   plants the bug NAME.mutant from test/simulation/mutants/, which has to be found
  --json          the summary as one JSON object
  --help          this

Status: 0 all well, ${EXIT_FOUND} a schedule went wrong and is printed, ${EXIT_USAGE} wrong usage, ${EXIT.interrupted} interrupted.
`;

async function main(): Promise<number> {
  const { json, ...options } = parseScriptOptions("conflicts", HELP, parseOptions);
  const startedAt = performance.now();
  process.once("SIGINT", () => process.exit(EXIT.interrupted)); // A normal exit also deletes the bundled worker.
  const progress = startProgress(options.schedules, process.stderr);
  const { found, ...tally } = await search({
    ...options,
    progress: (done) => progress.count(done),
  }).finally(() => progress.end());
  const seconds = (performance.now() - startedAt) / 1_000;
  const rate = Math.round(tally.schedules / seconds);
  const text = [
    ...(found === null
      ? []
      : [found.schedule, found.wrong, `again: --seed ${found.seed} --schedules ${found.schedules}`]),
    `${tally.schedules} schedules in ${seconds.toFixed(0)} s, ${rate} a second: ${tally.conflicts} with several images accepted, ${tally.equalTimes} of them with equal timestamps, ${tally.resigned} with an image signed again; ${found === null ? "all ended with the winner everywhere" : "one went wrong"}`,
  ];
  process.stdout.write(`${json ? JSON.stringify({ ...tally, seconds, found }) : text.join("\n")}\n`);
  return found === null ? 0 : EXIT_FOUND;
}

process.exitCode = await main();
