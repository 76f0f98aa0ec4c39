/** Entry point of `npm run release-check`. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { parseScriptOptions, throwUsageError } from "../../test/support/script-arguments.ts";
import { CHECKOUT, listParts, type Part } from "./parts.ts";
import { findMissingRequirements, requirementsOf } from "./requirements.ts";
import { type ReleaseCheck, reportParts, runParts } from "./run-parts.ts";

type Options = {
  readonly parts: readonly Part[];
  readonly list?: boolean | undefined;
  readonly json?: boolean | undefined;
  readonly report?: boolean | undefined;
  readonly "keep-passed"?: boolean | undefined;
};

const RESULTS = ".release-check";
const HELP = `Usage: npm run release-check -- [options] [PREFIX...]

Runs .ci/run, test:full, the interoperability cases, every system test, chaos and a hunt, or only the parts whose
names start with a PREFIX. A part that has passed on the same sources does not run again. A part is skipped if a
requirement is missing. Logs and results are in ${RESULTS}/; delete that directory to start again.

  --list          print the parts and their requirements
  --json          print the parts as JSON, with their commands and Debian packages
  --report        print the results so far, and run nothing
  --keep-passed   also accept parts that passed before the sources changed
  --help          print this help

Exit status: 0 each part passed or was skipped, 1 a part failed, 2 a part has not run, 64 usage error.
`;

function parseOptions(args: readonly string[]): Options {
  const flag = { type: "boolean" } as const;
  const { values, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: { list: flag, json: flag, report: flag, "keep-passed": flag },
  });
  const all = listParts();
  const selected = positionals.flatMap((prefix) => {
    const found = all.filter(({ name }) => name.startsWith(prefix));
    return found.length > 0 ? found : throwUsageError(`${prefix}: no such part; use --list to see the parts`);
  });
  return { ...values, parts: positionals.length === 0 ? all : [...new Set(selected)] };
}

/** Hashes the files that Git does not ignore, so that committing them does not invalidate the results. */
function hashSources(): string {
  const args = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
  const hash = createHash("sha256");
  for (const name of execFileSync("git", args, { cwd: CHECKOUT, encoding: "utf8" }).split("\0").toSorted()) {
    const file = join(CHECKOUT, name);
    if (statSync(file, { throwIfNoEntry: false })?.isFile())
      hash.update(`\0${name}\0`).update(readFileSync(file));
  }
  return hash.digest("hex").slice(0, 12);
}

const print = (line: string): void => void process.stdout.write(`${line}\n`);
const {
  parts,
  list,
  json,
  report,
  "keep-passed": keepPassed = false,
} = parseScriptOptions("release-check", HELP, parseOptions);
if (json) {
  const packagesOf = (name: string): readonly string[] =>
    requirementsOf(name).flatMap(({ debianPackage }) => debianPackage ?? []);
  print(JSON.stringify(parts.map((part) => ({ ...part, packages: packagesOf(part.name) }))));
} else if (list) {
  for (const { name } of parts) {
    const needs = requirementsOf(name).map((each) => each.name);
    print(needs.length === 0 ? name : `${name}: ${needs.join(", ")}`);
  }
} else {
  const check: ReleaseCheck = {
    directory: join(CHECKOUT, RESULTS),
    sources: hashSources(),
    keepPassed,
    findMissing: findMissingRequirements,
    print,
  };
  if (!report) runParts(check, parts);
  process.exitCode = reportParts(check, parts);
}
