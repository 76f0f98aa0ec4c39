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

Runs random schedules of uploads to one path on 3 to 7 servers, with several images, equal timestamps, images that are
signed again or by another key, slow links and disks, and a partition. Every server must end with the expected winner and
all its signatures, and no server may go back to an older version. The kernels are the production ones; the network,
disks and signatures are cheap fakes.

  --schedules N   number of schedules (default: ${DEFAULT_SCHEDULES})
  --seed N        seed of the first schedule; later seeds are consecutive (default: 1)
  --jobs N        number of parallel workers (default: one per CPU)
  --mutant NAME   apply NAME.mutant from test/simulation/mutants/, which the search must detect
  --json          print the summary as one JSON object
  --help          print this help

Exit status: 0 all schedules passed, ${EXIT_FOUND} a schedule failed and is printed, ${EXIT_USAGE} usage error, ${EXIT.interrupted} interrupted.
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
    `${tally.schedules} schedules in ${seconds.toFixed(0)} s, ${rate} per second: ${tally.conflicts} with several images accepted, ${tally.equalTimes} of them with equal timestamps, ${tally.resigned} with an image signed again; ${found === null ? "all converged on the winner" : "one failed"}`,
  ];
  process.stdout.write(`${json ? JSON.stringify({ ...tally, seconds, found }) : text.join("\n")}\n`);
  return found === null ? 0 : EXIT_FOUND;
}

process.exitCode = await main();
