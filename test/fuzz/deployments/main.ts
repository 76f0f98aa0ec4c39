/** Entry point of `npm run deployments`, which deploys random edits to real servers. See `--help` for the options. */
import { randomInt } from "node:crypto";
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { type CommandSequence, drawSequences } from "../../../sim/scenarios/fast-check/command-sequences.ts";
import { build } from "../../support/ensure-built.ts";
import { parseCountOption, parseScriptOptions, throwUsageError } from "../../support/script-arguments.ts";
import { drawOperations, OPERATION_NAMES } from "./operator/operator.ts";
import { type DeploymentOptions, runDeployments } from "./rounds.ts";
import { drawSequencesFor, runSequences } from "./sequences/run-sequences.ts";
import { parseSequence } from "./sequences/sequence-text.ts";

const SEED_MAX = 1_000_000;
const SERVERS_MIN = 3;
const SERVERS_MAX = 100;

const HELP = `Usage: npm run deployments -- [options]

Edits a tree of real text and binary files at random, deploys each version to real servers with default options, and
compares every server with the source. Rounds include overlapping uploads, restarts, killed clients and servers that are
several versions behind. A difference, an unexpected exit, an error in a log or a stalled deployment fails the test.

Between rounds, an operator runs canary rollouts and rollbacks on other paths, and deletes, empties or replaces them. The
test fails if a broken version spreads, the operator loses a file, or the last line of a command is false.

Meanwhile, sequences of release commands run on three servers each, and are compared with the simulator's model of commands.

  --servers N     number of servers, from ${SERVERS_MIN} to ${SERVERS_MAX} (default: ${SERVERS_MIN})
  --rounds N      number of rounds, or 0 to run only sequences (default: 100)
  --operations N  number of operations (default: one for each round)
  --only TEXT     use only the operations whose name contains TEXT, such as "rollback"
  --sequences N   number of random sequences (default: enough for one operation for each round, or none with --only)
  --replay TEXT   run only this sequence, such as "sync+retain,rollback down=yes signatures=2 seed=5"; can be repeated
  --seed N        seed of the edits, scenarios, operations and sequences (default: a new one for each run, which is printed)
  --turns         run one server at a time while a large index spreads, so that requests arrive in batches
  --corpus DIR    take the content of files from DIR (default: node_modules)
  --checkout DIR  test the programs of another built checkout
  --logs DIR      write the servers' logs and the commands' output to DIR
  --help          print this help

Exit status: 0 passed, 1 failed, 64 usage error.
`;

type Options = DeploymentOptions & { readonly sequences: readonly CommandSequence[] };

function parseCountOrZero(option: string, text: string | undefined): number | null {
  return text === "0" ? 0 : parseCountOption(option, text);
}

function parseOptions(args: readonly string[]): Options {
  const text = { type: "string" } as const;
  const { values } = parseArgs({
    args: [...args],
    options: {
      servers: text,
      rounds: text,
      operations: text,
      only: text,
      sequences: text,
      replay: { ...text, multiple: true },
      seed: text,
      corpus: text,
      checkout: text,
      logs: text,
      turns: { type: "boolean" },
    },
  });
  const servers = parseCountOption("--servers", values.servers) ?? SERVERS_MIN;
  if (servers < SERVERS_MIN || servers > SERVERS_MAX)
    throwUsageError(`--servers must be from ${SERVERS_MIN} to ${SERVERS_MAX}`);
  const [checkout, corpus] = [resolve(values.checkout ?? "."), resolve(values.corpus ?? "node_modules")];
  if (values.checkout !== undefined && !existsSync(join(checkout, "dist")))
    throwUsageError(`--checkout ${checkout} has no dist directory; run \`npm ci\` there`);
  if (!existsSync(corpus)) throwUsageError(`--corpus ${corpus} does not exist`);
  const replayed = values.replay?.map(parseSequence);
  if (replayed && (values.rounds ?? values.sequences) !== undefined)
    throwUsageError("--replay cannot be combined with --rounds or --sequences");
  const rounds = replayed ? 0 : (parseCountOrZero("--rounds", values.rounds) ?? 100);
  const seed = parseCountOption("--seed", values.seed) ?? randomInt(1, SEED_MAX);
  const names = OPERATION_NAMES.filter((name) => name.includes(values.only ?? ""));
  if (names.length === 0) throwUsageError(`--only must match one of: ${OPERATION_NAMES.join("; ")}`);
  const count = parseCountOrZero("--operations", values.operations);
  const sequenceCount = parseCountOrZero("--sequences", values.sequences);
  const sequences =
    replayed ??
    (sequenceCount === null
      ? drawSequencesFor(seed, values.only === undefined ? rounds : 0)
      : drawSequences(seed, sequenceCount));
  if (rounds === 0 && sequences.length === 0) throwUsageError("--rounds 0 needs --sequences with at least 1");
  if (rounds === 0 && (count ?? 0) > 0) throwUsageError("--operations needs at least one round");
  return {
    servers,
    rounds,
    seed,
    operations: drawOperations(seed, names, count ?? rounds),
    sequences,
    turns: values.turns === true,
    checkout,
    corpus,
    logs: values.logs ?? null,
  };
}

function log(line: string): void {
  process.stderr.write(`${line}\n`);
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

const options = parseScriptOptions("deployments", HELP, parseOptions);
const { seed, rounds, servers, sequences } = options;
await build();
log(`seed ${seed}`);
const roundFailure = new AbortController();
const [tally, failures] = await Promise.all([
  rounds === 0
    ? undefined
    : runDeployments(options, log).catch((error: unknown) => roundFailure.abort(error)),
  runSequences(sequences, { ...options, log, signal: roundFailure.signal }),
]);
if (tally !== undefined) {
  for (const name of Object.keys(tally).toSorted()) print(`${String(tally[name]).padStart(6)}  ${name}`);
  print(`seed ${seed}: ${rounds} rounds on ${servers} servers passed`);
}
for (const failure of failures) print(`\n${failure}\n`);
const operationCount = sequences.flatMap(({ operations }) => operations).length;
if (roundFailure.signal.aborted) print((roundFailure.signal.reason as Error).message);
else if (failures.length > 0)
  print(`seed ${seed}: ${failures.length} of ${sequences.length} sequences failed`);
else if (sequences.length > 0)
  print(`seed ${seed}: ${sequences.length} sequences with ${operationCount} operations passed`);
if (roundFailure.signal.aborted || failures.length > 0) process.exitCode = 1;
