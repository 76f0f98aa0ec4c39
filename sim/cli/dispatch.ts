/** The table of simulator commands, and the dispatcher that selects and runs one from the command line. */
import { gaps, mutants } from "./mutation/mutation-commands.ts";
import { mutate } from "./mutation/sample/mutate-command.ts";
import { type SimCommand, EXIT, helpSection, type PreparedCommand, SimUsageError } from "./command-spec.ts";
import { chooseScripts } from "./commands/choose-scripts.ts";
import { compare } from "./commands/compare-parameters.ts";
import { demo } from "./commands/demo.ts";
import { keep, property, replay, shrink, why } from "./commands/debug-failure.ts";
import { fork } from "./commands/fork.ts";
import { gossip } from "./commands/gossip.ts";
import { hunt, map, merge } from "./commands/hunt.ts";
import { run } from "./commands/run.ts";
import { sequences } from "./commands/sequences.ts";
import { speed } from "./commands/speed.ts";
import { swarm } from "./commands/swarm.ts";
import { sweep } from "./commands/sweep.ts";
import { verbs } from "./commands/verbs.ts";
import { ClosedPipeError } from "./workers/pool.ts";

/** The commands, grouped as in the help text. */
const COMMAND_GROUPS: Readonly<Record<string, Readonly<Record<string, SimCommand>>>> = {
  "Find failures": { demo, run, hunt, sequences, property, sweep },
  "Debug a failure": { replay, shrink, why, fork, keep, verbs },
  "Check coverage": { map, merge, mutate, mutants, gaps, "choose-scripts": chooseScripts },
  "Measure performance": { compare, swarm, gossip, speed },
};

export const COMMANDS: ReadonlyMap<string, SimCommand> = new Map(
  Object.values(COMMAND_GROUPS).flatMap((group) => Object.entries(group)),
);

export type ParsedArguments =
  | ({ readonly kind: "command"; readonly name: string } & PreparedCommand)
  | { readonly kind: "help"; readonly text: string }
  /** A usage error. `of` is the name of the command, or null if none was recognised. */
  | { readonly kind: "wrong"; readonly what: string; readonly of: string | null };

/** Runs the command that the arguments select, and returns its exit status. */
export async function runCommandLine(argv: readonly string[]): Promise<number> {
  const parsed = parseArguments(argv);
  if (parsed.kind === "wrong") return reportUsageError(parsed.what, parsed.of);
  if (parsed.kind === "help") {
    process.stdout.write(parsed.text);
    return EXIT.ok;
  }
  try {
    return await parsed.run();
  } catch (error) {
    if (error instanceof SimUsageError) return reportUsageError(error.message, parsed.name);
    if (error instanceof ClosedPipeError) return EXIT.closedPipe;
    process.stderr.write(`${String(error)}\n`);
    return EXIT.failed;
  }
}

function reportUsageError(message: string, name: string | null): number {
  process.stderr.write(
    `sim: ${message}\nRun \`npm run sim -- ${name === null ? "" : `${name} `}--help\` for usage.\n`,
  );
  return EXIT.usage;
}

export function parseArguments(argv: readonly string[]): ParsedArguments {
  const [first] = argv;
  const hasCommandName = first !== undefined && !first.startsWith("-");
  const name = hasCommandName ? first : first === undefined ? "demo" : "run";
  const command = COMMANDS.get(name);
  if (command === undefined) {
    const advice = name.endsWith(".sim")
      ? `to run a script, use \`run ${name}\``
      : `the commands are ${[...COMMANDS.keys()].join(", ")}`;
    return { kind: "wrong", what: `unknown command ${name}; ${advice}`, of: null };
  }
  if (argv.includes("--help") || argv.includes("-h")) {
    return { kind: "help", text: hasCommandName ? `${command.usage(name)}\n` : helpText() };
  }
  try {
    return { kind: "command", name, ...command.prepare(hasCommandName ? argv.slice(1) : argv, name) };
  } catch (error) {
    if (error instanceof SimUsageError)
      return { kind: "wrong", what: error.message, of: hasCommandName ? name : null };
    throw error;
  }
}

function helpText(): string {
  const width = Math.max(...Array.from(COMMANDS.keys(), (name) => name.length));
  const groups = Object.entries(COMMAND_GROUPS).flatMap(([title, group]) =>
    helpSection(
      title,
      Object.entries(group).map(([name, { summary }]) => `${name.padEnd(width)}  ${summary}`),
    ),
  );
  return `Usage: npm run sim -- [COMMAND] [OPTIONS]

Runs a Ciruela cluster on a virtual clock, injects faults and checks invariants.
The same seed gives the same run on every machine.

Start with these four commands:
  npm run sim -- hunt --minutes 5                  search for a failing seed
  npm run sim -- --seed N                          replay a seed
  npm run -s sim -- shrink --seed N > found.sim    reduce its failure to a minimal script
  npm run sim -- why found.sim                     explain the failure

${groups.join("\n\n")}

Exit status: 0 passed, 1 invariant violated, 2 nondeterministic run, 64 usage error,
70 internal error, 75 unfinished, 130 interrupted, 141 output pipe closed.

Run \`npm run sim -- COMMAND --help\` for options. The guide is docs/dev/simulator.md.
`;
}
