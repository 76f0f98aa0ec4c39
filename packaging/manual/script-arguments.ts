/** Argument handling for `npm run manual` and `npm run limits`, which take no arguments. */
import { SYSEXIT } from "../../adapters/cli/session/exit-status.ts";

/** Returns the exit status after `--help` or an unexpected argument, or null if the script should run. */
export function expectNoArguments(command: string, description: string): number | null {
  const [first] = process.argv.slice(2);
  if (first === undefined) return null;
  if (first === "--help") {
    process.stdout.write(`Usage: npm run ${command}\n\n${description}\n`);
    return SYSEXIT.ok;
  }
  process.stderr.write(
    `${command}: ${first}: unexpected argument\nFor usage, run: npm run ${command} -- --help\n`,
  );
  return SYSEXIT.usage;
}
