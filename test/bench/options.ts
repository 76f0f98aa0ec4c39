/** Parses the command-line options of `npm run bench`. */
import { existsSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { BENCHMARK_GROUPS } from "./workload-list.ts";
import { HEADLINE_ROUNDS, HEADLINE_ROWS } from "./performance-doc.ts";
import { ROUND_TRIP_MS } from "./rows/distant-runner.ts";
import { SOAK_CHANGES } from "./rows/server-soak.ts";
import { SWARM_MEGABYTES } from "./rows/swarm-cpu.ts";
import { UPDATE_FILES } from "./rows/incremental-update.ts";

export const DEFAULT_ROUNDS = 5;
export const MIN_ROUNDS = 3;
export const TIME_BUDGET_MINUTES = 20;
export const QUICK_SCALE_DIVISOR = 40;

/** Selects all the rows that measure traffic on real data. They download packages, so they run only on request. */
const TRAFFIC = "traffic";

export type BenchOptions = {
  /** Rounds per benchmark. Null means `DEFAULT_ROUNDS`, reduced for slow benchmarks if the run would exceed `TIME_BUDGET_MINUTES`. */
  readonly rounds: number | null;
  /** IDs of the selected benchmarks. */
  readonly rows: ReadonlySet<string>;
  readonly scale: number;
  readonly files: number | null;
  readonly megabytes: number | null;
  readonly changes: number | null;
  readonly roundTripMs: number | null;
  readonly before: string | null;
  readonly json: boolean;
  readonly writesDocs: boolean;
  /** An existing directory in which to create the temporary work directory. */
  readonly parent: string;
};

export type ParsedBenchOptions =
  | { readonly kind: "run"; readonly options: BenchOptions }
  | { readonly kind: "help" }
  | { readonly kind: "wrong"; readonly what: string };

const ROWS = BENCHMARK_GROUPS.flatMap(({ rows }) => Object.entries(rows));
const DEFAULT_ROWS = BENCHMARK_GROUPS.flatMap(({ rows, isOptional }) =>
  isOptional ? [] : Object.entries(rows),
);

export const HELP = `Usage: npm run bench [-- OPTIONS]

Compares ciruela with cp, tar, rsync, casync, etcd and b2sum, running each in turn as a whole process on this machine. Prints the
cost of each, then the ratios and their targets.
Exit status: 0 measured, even if a target is missed; 1 a row failed; 64 usage error.

Options:
  --rounds N       rounds per row, 1 to 100 (default: ${DEFAULT_ROUNDS}; long rows stop after ${MIN_ROUNDS} or more if all rounds
                   would take longer than ${TIME_BUDGET_MINUTES} minutes)
  --only ROW,...   run only these rows: a name from the list below, part of a title, or "${TRAFFIC}"
  --quick          smoke test: one round at a fortieth of each size
  --files N        number of files in the large directory that is updated, 100 to 2000000 (default: ${UPDATE_FILES})
  --megabytes N    size of the file for a swarm (default: ${SWARM_MEGABYTES}) and of the data file (1024), up to 20000
  --changes N      number of changes in the server-soak row, 50 to 200000 (default: ${SOAK_CHANGES})
  --round-trip MS  round-trip time in the distance rows, 1 to 1000 (default: ${ROUND_TRIP_MS})
  --before DIR     another built checkout, which alternates with this one in the first, large, swarm, catch-up, distance and rate-limited rows
  --json           print one JSON object on stdout; progress goes to stderr
  --dir DIR        measure in a temporary directory under DIR (default: ${tmpdir()}); needs 30 GB and 4 million files
  --write-docs     measure the rows of docs/performance.md (${HEADLINE_ROUNDS} rounds by default), and rewrite its table
  --repeat, --small  older names for --rounds and --quick
  --help           print this help

Rows:
${ROWS.map(([id, title]) => `  ${id.padEnd(20)} ${title}`).join("\n")}
`;

export function parseOptions(args: readonly string[]): ParsedBenchOptions {
  const values = parseFlags(args);
  if (typeof values === "string") return usageError(values);
  if (values.help) return { kind: "help" };
  const writesDocs = values["write-docs"];
  const rounds = values.rounds ?? values.repeat ?? (writesDocs ? String(HEADLINE_ROUNDS) : null);
  if (rounds !== null && !/^([1-9][0-9]?|100)$/.test(rounds))
    return usageError(`--rounds ${rounds}: give a number from 1 to 100`);
  const files = values.files === undefined ? null : Number(values.files);
  if (files !== null && !(Number.isInteger(files) && files >= 100 && files <= 2_000_000))
    return usageError(`--files ${values.files}: give a number from 100 to 2000000`);
  const megabytes = values.megabytes === undefined ? null : Number(values.megabytes);
  if (megabytes !== null && !(Number.isInteger(megabytes) && megabytes >= 1 && megabytes <= 20_000))
    return usageError(`--megabytes ${values.megabytes}: give a number from 1 to 20000`);
  const changes = values.changes === undefined ? null : Number(values.changes);
  if (changes !== null && !(Number.isInteger(changes) && changes >= 50 && changes <= 200_000))
    return usageError(`--changes ${values.changes}: give a number from 50 to 200000`);
  const roundTripMs = values["round-trip"] === undefined ? null : Number(values["round-trip"]);
  if (roundTripMs !== null && !(Number.isInteger(roundTripMs) && roundTripMs >= 1 && roundTripMs <= 1_000))
    return usageError(`--round-trip ${values["round-trip"]}: give a number of milliseconds from 1 to 1000`);
  const before = values.before === undefined ? null : resolve(values.before);
  if (before !== null && !existsSync(join(before, "dist/adapters/daemon/main.js")))
    return usageError(`--before ${before}: not a built checkout; run "npm run build" there`);
  const rows = selectRows(writesDocs ? HEADLINE_ROWS : values.only);
  if (typeof rows === "string") return usageError(rows);
  const parent = resolve(values.dir ?? tmpdir());
  if (!existsSync(parent) || !statSync(parent).isDirectory())
    return usageError(`--dir ${parent}: no such directory`);
  const quick = values.quick || values.small;
  if (writesDocs && (quick || files !== null || megabytes !== null || values.only !== undefined))
    return usageError(
      "--write-docs measures fixed rows at full size: omit --quick, --files, --megabytes and --only",
    );
  return {
    kind: "run",
    options: {
      rounds: rounds === null ? (quick ? 1 : null) : Number(rounds),
      rows,
      scale: quick ? QUICK_SCALE_DIVISOR : 1,
      files,
      megabytes,
      changes,
      roundTripMs,
      before,
      json: values.json,
      writesDocs,
      parent,
    },
  };
}

function usageError(message: string): ParsedBenchOptions {
  return { kind: "wrong", what: message };
}

function parseFlags(args: readonly string[]) {
  const text = { type: "string" } as const;
  const flag = { type: "boolean", default: false } as const;
  try {
    return parseArgs({
      args: [...args],
      options: {
        rounds: text,
        repeat: text,
        only: text,
        files: text,
        megabytes: text,
        changes: text,
        "round-trip": text,
        before: text,
        dir: text,
        quick: flag,
        small: flag,
        json: flag,
        "write-docs": flag,
        help: { ...flag, short: "h" },
      },
    }).values;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/** Returns the IDs of the benchmarks that `--only` selects by ID or title substring, or an error message. */
function selectRows(only: string | undefined): ReadonlySet<string> | string {
  const words = only === undefined ? [""] : only.split(",").map((each) => each.trim());
  const found = new Set<string>();
  for (const word of words) {
    const exact = ROWS.filter(([id]) => id === word || (word === TRAFFIC && id.startsWith(`${TRAFFIC}-`)));
    const matching = exact.length > 0 ? exact : DEFAULT_ROWS.filter(([, title]) => title.includes(word));
    if (matching.length === 0 || (word === "" && only !== undefined))
      return `--only ${only}: no row is called "${word}"; there are ${ROWS.map(([id]) => id).join(", ")}`;
    for (const [id] of matching) found.add(id);
  }
  return found;
}
