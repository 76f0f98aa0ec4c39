/** All commands by name, and the one that a command line asks for. */
import { gaps, mutants } from "./bugs/mutants.ts";
import { type Command, EXIT, type Prepared, Usage } from "./command.ts";
import { compare } from "./compare.ts";
import { demo } from "./demo.ts";
import { keep, property, replay, shrink, why } from "./failure.ts";
import { fork } from "./fork.ts";
import { gossip } from "./gossip.ts";
import { hunt, map, merge } from "./hunt.ts";
import { run } from "./run.ts";
import { speed } from "./speed.ts";
import { swarm } from "./swarm.ts";
import { sweep } from "./sweep.ts";
import { verbs } from "./verbs.ts";

/** In the order of the help text. */
export const COMMANDS: ReadonlyMap<string, Command> = new Map(
  Object.entries({
    demo,
    run,
    hunt,
    replay,
    shrink,
    why,
    keep,
    verbs,
    fork,
    compare,
    map,
    property,
    merge,
    mutants,
    gaps,
    sweep,
    speed,
    swarm,
    gossip,
  }),
);

export type ParsedArguments =
  | ({ readonly kind: "command"; readonly name: string } & Prepared)
  | { readonly kind: "help"; readonly text: string }
  /** `of`: the command whose line is wrong, as far as there is one. */
  | { readonly kind: "wrong"; readonly what: string; readonly of: string | null };

/** @returns the exit status */
export async function runLine(line: readonly string[]): Promise<number> {
  const parsed = parseArguments(line);
  if (parsed.kind === "wrong") return refuse(parsed.what, parsed.of);
  if (parsed.kind === "help") {
    process.stdout.write(parsed.text);
    return EXIT.ok;
  }
  try {
    return await parsed.run();
  } catch (error) {
    if (error instanceof Usage) return refuse(error.message, parsed.name);
    process.stderr.write(`${String(error)}\n`);
    return EXIT.failed;
  }
}

function refuse(what: string, name: string | null): number {
  process.stderr.write(`sim: ${what}\nnpm run sim -- ${name === null ? "" : `${name} `}--help tells more\n`);
  return EXIT.usage;
}

export function parseArguments(line: readonly string[]): ParsedArguments {
  const [first] = line;
  const named = first !== undefined && !first.startsWith("-");
  const name = named ? first : first === undefined ? "demo" : "run";
  const command = COMMANDS.get(name);
  if (command === undefined) {
    const what = `${name} is none of the commands ${[...COMMANDS.keys()].join(", ")}`;
    return { kind: "wrong", what, of: null };
  }
  if (line.includes("--help") || line.includes("-h")) {
    return { kind: "help", text: named ? `npm run sim -- ${command.usage(name)}\n` : helpText() };
  }
  try {
    return { kind: "command", name, ...command.prepare(named ? line.slice(1) : line, name) };
  } catch (error) {
    if (error instanceof Usage) return { kind: "wrong", what: error.message, of: named ? name : null };
    throw error;
  }
}

function helpText(): string {
  return `npm run sim -- COMMAND ...

Runs the kernel in a simulated cluster under faults, and judges it.

${Array.from(COMMANDS, ([name, { usage }]) => usage(name)).join("\n\n")}

--mutant NAME plants the bug test/mutants/NAME.mutant in a copy of the kernel. --jobs N is processes side by side, and
changes no result. --cast FILE runs another protocol, as docs/dev/own-protocol.md tells. \`run\` ends with \`digest HEX\`: the
same for the same run, on every machine. A value in place of a placeholder, as in [--runs 100], counts without the option.
Exit: 0 all well, 1 a promise was broken, 2 two runs of one script differed, 64 a wrong command line, 70 the simulator
failed, 130 interrupted.
`;
}
