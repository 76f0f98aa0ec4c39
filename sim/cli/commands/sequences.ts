/** The `sequences` command: compares sequences of release commands with the model in `sim/model/commands/`. */
import { BASIC_OPERATIONS } from "../../model/commands/operations.ts";
import type { RunReport } from "../../runner/checking/check-script.ts";
import {
  allSequences,
  drawSequences,
  type CommandSequence,
  scriptOfSequence,
  SEQUENCE_SERVERS_MAX,
  shrinkSequence,
} from "../../scenarios/fast-check/command-sequences.ts";
import { defineCommand, optional, flag, SimUsageError, printLine, EXIT } from "../command-spec.ts";
import { asSeed, PROTOCOL_OPTIONS, JOBS_OPTION, asInteger, asShard, SINGLE_SHARD } from "../options.ts";
import { summarizeFailure } from "../output/failure-groups.ts";
import { toSeedResult } from "../output/seed-result.ts";
import { forEachInParallel } from "../workers/parallel.ts";
import { withWarmWorkers, runTasks, runTask } from "../workers/task-runner.ts";
import type { SimTask } from "../workers/worker.ts";

const LENGTH_MAX = 4;

export const sequences = defineCommand({
  summary: "Check sequences of release commands against a model of the manual",
  examples: ["--length 3", "--servers 2", "--random 5000 --seed 7"],
  about: `Runs the production routines for every sequence of ${BASIC_OPERATIONS.length} basic operations, with all servers up and with one down,
or for longer sequences that fast-check draws. Some sequences end with incidents, such as a job that overlaps a failing
smoke test. A failure is reduced, and printed as a script for \`run\` and \`why\`.`,
  options: {
    "--length": optional(
      "N",
      asInteger(1, LENGTH_MAX),
      `run every sequence of this length, up to ${LENGTH_MAX} (default: 2)`,
    ),
    "--random": optional("N", asInteger(1, 1_000_000), "run this many random sequences instead"),
    "--seed": optional("SEED", asSeed, "the seed of the random sequences (default: 1)"),
    "--servers": optional(
      "N",
      asInteger(1, SEQUENCE_SERVERS_MAX),
      `the number of servers (default: ${SEQUENCE_SERVERS_MAX}, but each random sequence draws its own)`,
    ),
    "--shard": optional("I/N", asShard, "run one part of the sequences: 2/3 is the second of three"),
    "--keep-going": flag("continue after a failure"),
    "--fast": flag("print each failure at once, without reducing it"),
    "--mutant": PROTOCOL_OPTIONS["--mutant"],
    ...JOBS_OPTION,
  },
  derive({ length, random, seed }) {
    if (random === null ? seed !== null : length !== null)
      throw new SimUsageError("give either --length, or --random with an optional --seed");
    return {};
  },
  run: (args) =>
    withWarmWorkers([], async () => {
      const shard = args.shard ?? SINGLE_SHARD;
      const generated =
        args.random === null
          ? allSequences(args.length ?? 2, args.servers ?? SEQUENCE_SERVERS_MAX)
          : drawSequences(args.seed ?? 1, args.random, args.servers);
      const all = generated.filter((_, at) => at % shard.of === shard.at);
      const taskOf = (sequence: CommandSequence): SimTask => ({
        of: { script: scriptOfSequence(sequence) },
        shrinkRunsMax: 0,
        hashed: false,
      });
      const printFailure = (report: RunReport, sequence: CommandSequence): void =>
        printLine(`// ${summarizeFailure(toSeedResult("failed", report))}\n${scriptOfSequence(sequence)}`);
      const reports = await runTasks(args, all.map(taskOf), {
        count: all.length,
        unit: "sequences",
        all: args["keep-going"],
        failed(report, at) {
          if (args.fast) printFailure(report, all[at] as CommandSequence);
        },
      });
      const failed = all.filter((_, at) => reports[at]?.defect);
      await forEachInParallel(args.fast ? [] : failed, args.jobs, async (sequence) => {
        let report = reports[all.indexOf(sequence)] as RunReport;
        async function fails(candidate: CommandSequence): Promise<boolean> {
          const result = await runTask(args, taskOf(candidate));
          if (result.defect !== null) report = result;
          return result.defect !== null;
        }
        const reduced = await shrinkSequence(sequence, fails);
        printFailure(report, reduced);
      });
      printLine(`${reports.length} of ${all.length} sequences run, ${failed.length} failed`);
      return failed.length === 0 ? EXIT.ok : EXIT.violation;
    }),
});
