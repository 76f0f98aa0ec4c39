/** Shared argument handling and usage errors for the repository's npm scripts. */
import { writeSync } from "node:fs";

export const EXIT_USAGE = 64;

/**
 * Prints a usage error and returns the exit status for it.
 * @param command The name of the npm script.
 */
export function reportUsageError(command: string, message: string): number {
  process.stderr.write(`${command}: ${message}\nFor usage, run: npm run ${command} -- --help\n`);
  return EXIT_USAGE;
}

/**
 * Parses this process's arguments. Exits after printing the help for `--help`, and with a usage error if `parse`
 * throws.
 */
export function parseScriptOptions<T>(
  command: string,
  help: string,
  parse: (args: readonly string[]) => T,
): T {
  const args = process.argv.slice(2);
  if (args.includes("--help") || args.includes("-h")) {
    writeSync(process.stdout.fd, help);
    process.exit(0);
  }
  try {
    return parse(args);
  } catch (error) {
    return process.exit(reportUsageError(command, error instanceof Error ? error.message : String(error)));
  }
}

export function throwUsageError(message: string): never {
  throw new RangeError(message);
}

export function parseWholeNumber(text: string, min = 0, max = 10 ** 12): number | null {
  return /^\d+$/.test(text) && Number(text) >= min && Number(text) <= max ? Number(text) : null;
}

/** Parses an option whose value is a positive integer. Returns null if the option is absent. */
export function parseCountOption(option: string, text: string | undefined): number | null {
  if (text === undefined) return null;
  return parseWholeNumber(text, 1) ?? throwUsageError(`${option} ${text}: expected a positive integer`);
}
