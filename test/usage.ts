/** What a command of the repository says about a wrong command line. */
import { writeSync } from "node:fs";

export const EXIT_USAGE = 64;

/** @param command  as `npm run` knows it */
export function wrongUsage(command: string, what: string): number {
  process.stderr.write(`${command}: ${what}\nnpm run ${command} -- --help tells more\n`);
  return EXIT_USAGE;
}

/** For a command that takes no argument: its status when there is one or `--help`, else null. */
export function withoutArguments(command: string, about: string): number | null {
  const [first] = process.argv.slice(2);
  if (first === undefined) return null;
  if (first !== "--help") return wrongUsage(command, `${first}: it takes no argument`);
  process.stdout.write(`Usage: npm run ${command}\n\n${about}\n`);
  return 0;
}

/** The options of this process. `--help` ends it with the help, and an exception of `parse` as a wrong command line. */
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

/** The value of an option that counts from 1; null where it is not given. */
export function countOf(option: string, text: string | undefined): number | null {
  if (text === undefined) return null;
  return wholeNumber(text, 1) ?? refuse(`${option} ${text}: write a whole number from 1`);
}
