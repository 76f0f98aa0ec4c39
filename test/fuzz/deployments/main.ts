/** Entry point of `npm run deployments`, which deploys random edits to real servers. See `--help` for the options. */
import { randomInt } from "node:crypto";
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { build } from "../../support/ensure-built.ts";
import { parseCountOption, parseScriptOptions, throwUsageError } from "../../support/script-arguments.ts";
import { drawOperations, OPERATION_NAMES } from "./operator/operator.ts";
import { type DeploymentOptions, runDeployments } from "./rounds.ts";

const SEED_MAX = 1_000_000;
const SERVERS_MIN = 3;
const SERVERS_MAX = 100;

const HELP = `Usage: npm run deployments -- [options]

Edits a tree of real text and binary files at random, deploys each version to real servers with default options, and
compares every server with the source. Rounds include overlapping uploads, restarts, killed clients and servers that are
several versions behind. A difference, an unexpected exit, an error in a log or a stalled deployment fails the test.

Between rounds, an operator runs canary rollouts and rollbacks on other paths, and deletes, empties or replaces them. The
test fails if a broken version spreads, the operator loses a file, or the last line of a command is false.

  --servers N     number of servers, from ${SERVERS_MIN} to ${SERVERS_MAX} (default: ${SERVERS_MIN})
  --rounds N      number of rounds (default: 100)
  --operations N  number of operations (default: one for each round)
  --only TEXT     use only the operations whose name contains TEXT, such as "rollback"
  --seed N        seed of the edits, scenarios and operations (default: a new one for each run, which is printed)
  --turns         run one server at a time while a large index spreads, so that requests arrive in batches
  --corpus DIR    take the content of files from DIR (default: node_modules)
  --checkout DIR  test the programs of another built checkout
  --logs DIR      write the servers' logs and the operator's commands to DIR
  --help          print this help

Exit status: 0 passed, 1 failed, 64 usage error.
`;

function parseOptions(args: readonly string[]): DeploymentOptions {
  const text = { type: "string" } as const;
  const { values } = parseArgs({
    args: [...args],
    options: {
      servers: text,
      rounds: text,
      operations: text,
      only: text,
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
  const rounds = parseCountOption("--rounds", values.rounds) ?? 100;
  const seed = parseCountOption("--seed", values.seed) ?? randomInt(1, SEED_MAX);
  const names = OPERATION_NAMES.filter((name) => name.includes(values.only ?? ""));
  if (names.length === 0) throwUsageError(`--only must match one of: ${OPERATION_NAMES.join("; ")}`);
  const count = values.operations === "0" ? 0 : parseCountOption("--operations", values.operations);
  return {
    servers,
    rounds,
    seed,
    operations: drawOperations(seed, names, count ?? rounds),
    turns: values.turns === true,
    checkout,
    corpus,
    logs: values.logs ?? null,
  };
}

const options = parseScriptOptions("deployments", HELP, parseOptions);
await build();
process.stderr.write(`seed ${options.seed}\n`);
try {
  const tally = await runDeployments(options, (line) => process.stderr.write(`${line}\n`));
  for (const name of Object.keys(tally).toSorted())
    process.stdout.write(`${String(tally[name]).padStart(6)}  ${name}\n`);
  process.stdout.write(
    `seed ${options.seed}: ${options.rounds} rounds on ${options.servers} servers passed\n`,
  );
} catch (error) {
  process.stdout.write(`${(error as Error).message}\n`);
  process.exitCode = 1;
}
