/** Shared argument handling and usage errors for the repository's npm scripts. */
import { writeSync } from "node:fs";

export const EXIT_USAGE = 64;

/**
 * Prints a usage error and returns the exit status for it.
 * @param command The name of the npm script.
 */
export function wrongUsage(command: string, what: string): number {
  process.stderr.write(`${command}: ${what}\nnpm run ${command} -- --help tells more\n`);
  return EXIT_USAGE;
}

/**
 * Handles the arguments of a script that takes none. Returns the exit status after `--help` or an unexpected argument,
 * or null if the script should run.
 */
export function withoutArguments(command: string, about: string): number | null {
  const [first] = process.argv.slice(2);
  if (first === undefined) return null;
  if (first !== "--help") return wrongUsage(command, `${first}: it takes no argument`);
  process.stdout.write(`Usage: npm run ${command}\n\n${about}\n`);
  return 0;
}

/**
 * Parses this process's arguments. Exits after printing the help for `--help`, and with a usage error if `parse`
 * throws.
 */
export function optionsOf<T>(command: string, help: string, parse: (args: readonly string[]) => T): T {
  const args = process.argv.slice(2);
  if (args.includes("--help") || args.includes("-h")) {
    writeSync(process.stdout.fd, help);
    process.exit(0);
  }
  try {
    return parse(args);
  } catch (error) {
    return process.exit(wrongUsage(command, error instanceof Error ? error.message : String(error)));
  }
}

export function refuse(what: string): never {
  throw new RangeError(what);
}

export function wholeNumber(text: string, least = 0, most = 10 ** 12): number | null {
  return /^\d+$/.test(text) && Number(text) >= least && Number(text) <= most ? Number(text) : null;
}

/** Parses an option whose value is a positive integer. Returns null if the option is absent. */
export function countOf(option: string, text: string | undefined): number | null {
  if (text === undefined) return null;
  return wholeNumber(text, 1) ?? refuse(`${option} ${text}: write a whole number from 1`);
}
