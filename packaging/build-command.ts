/** The command line that the builders of packages with a bundled Node.js share: one optional output directory. */
import { mkdirSync } from "node:fs";
import { nodeEndOfLifeWarning } from "./deb/node-end.ts";

/** Runs `build` and prints the path that it returns, or prints `help` if the argument is an option. */
export function runBuildCommand(help: string, build: (directory: string) => string): void {
  const [directory = "."] = process.argv.slice(2);
  if (directory.startsWith("-")) return void process.stdout.write(help);
  try {
    mkdirSync(directory, { recursive: true });
    process.stdout.write(`${build(directory)}\n`);
    const warning = nodeEndOfLifeWarning(process.versions.node, new Date());
    if (warning !== null) process.stderr.write(`${warning}\n`);
  } catch (error) {
    process.stderr.write(`error: ${error instanceof Error ? error.message : String(error)}\n`);
    process.exitCode = 1;
  }
}
