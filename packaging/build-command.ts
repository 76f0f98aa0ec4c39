/** The command line that the builders of packages with a bundled Node.js share: one optional output directory. */
import { mkdirSync } from "node:fs";
import { parseArgs } from "node:util";
import { nodeEndOfLifeWarning } from "./deb/node-end.ts";

type Build = (directory: string, values: Readonly<Record<string, string | undefined>>) => string;

/** Runs `build` and prints the path that it returns. `names` are the builder's own options, which each take a value. */
export function runBuildCommand(help: string, build: Build, names: readonly string[] = []): void {
  if (process.argv.some((arg) => arg === "--help" || arg === "-h")) return void process.stdout.write(help);
  try {
    const options = Object.fromEntries(names.map((name) => [name, { type: "string" } as const]));
    const { values, positionals } = parseArgs({ options, allowPositionals: true });
    const [directory = "."] = positionals;
    mkdirSync(directory, { recursive: true });
    process.stdout.write(`${build(directory, values)}\n`);
    const warning = nodeEndOfLifeWarning(process.versions.node, new Date());
    if (warning !== null) process.stderr.write(`${warning}\n`);
  } catch (error) {
    process.stderr.write(`error: ${error instanceof Error ? error.message : String(error)}\n`);
    process.exitCode = 1;
  }
}
