/** `ciruela history`, `diff` and `rollback`: their options, parsed into commands. */
import { type Command, InvalidArgumentError, Option } from "commander";
import type { VPath } from "../../../kernel/ids.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import type { ClusterOptions } from "./cluster-options.ts";
import { parseClusters } from "./entry-points.ts";
import type { Trouble } from "../exit.ts";
import type { Help } from "./help.ts";
import {
  addReadCommand,
  dirOf,
  type ReadGlobals,
  type ReadOptions,
  type ReadValues,
  readOptionsOf,
} from "./look-line.ts";

/** A version is an image id or its beginning; null: what the command takes without one. */
export type HistoryCommand = ReadOptions & { readonly path: VPath } & (
    | { readonly kind: "history" }
    | { readonly kind: "diff"; readonly from: string | null; readonly to: string | null }
  );

export type RollbackCommand = ClusterOptions & {
  readonly kind: "rollback";
  readonly path: VPath;
  readonly to: string | null;
  readonly dryRun: boolean;
};

export type HistoryValues = ReadValues & {
  readonly dir?: string;
  readonly from?: string;
  readonly to?: string;
  readonly dryRun?: true;
};

export const HISTORY_COMMANDS = ["history", "diff"] as const;

const HISTORY_HELP: Help = {
  examples: [
    "ciruela history -d /site/current node1.example.org",
    "ciruela history -d /site/current --json node1.example.org",
  ],
  remarks: [
    "Each line has a version, when and by which key it was signed, what changed against the version before it, and how many servers have it. The newest version is the first.",
    "Servers keep replaced versions where `keep-versions` in their server.yaml says so.",
  ],
};
const DIFF_HELP: Help = {
  examples: [
    "ciruela diff -d /site/current node1.example.org",
    "ciruela diff -d /site/current --from 3f9c --to 81d2 node1.example.org",
  ],
  remarks: [
    "Without --from and --to the present version is compared with the one before it. Both take an image id of `ciruela history`, or its first digits.",
  ],
};
export const ROLLBACK_HELP: Help = {
  examples: [
    "ciruela rollback -d /site/current node1.example.org",
    "ciruela rollback -d /site/current --to 3f9c --confirm all node1.example.org",
  ],
  remarks: [
    "The client signs the old version again with your key. Servers that have kept it need no bytes; the others fetch them from these.",
    "A second rollback without --to takes the first one back.",
  ],
};

export function addHistoryCommands(program: Command, write: (text: string) => void): void {
  const dir = ["-d, --dir <PATH>", "uploaded directory, such as /site/current"] as const;
  const deadline = [60_000, "60s"] as const;
  const about = "List the versions of a directory that servers have kept.";
  addReadCommand(program, "history", about, HISTORY_HELP, deadline, write).requiredOption(...dir);
  addReadCommand(program, "diff", "Show what differs between two versions.", DIFF_HELP, deadline, write)
    .requiredOption(...dir)
    .addOption(
      new Option("--from <VERSION>", "older version (default: the one before the other)").argParser(version),
    )
    .addOption(new Option("--to <VERSION>", "newer version (default: the present one)").argParser(version));
}

export function addRollbackOptions(command: Command): void {
  command
    .requiredOption("-d, --dir <PATH>", "uploaded directory, such as /site/current")
    .addOption(
      new Option(
        "--to <VERSION>",
        "image id of `ciruela history`, or its first digits (default: the version before the present one)",
      ).argParser(version),
    )
    .option("--trusted-keys <FILE>", "go back only to a version that a key of this file has signed")
    .option("--dry-run", "print the version and what would change; change nothing");
}

/** Four digits tell the versions of a path apart, and are no slip of a finger. */
export function version(text: string): string {
  if (/^[0-9a-f]{4,64}$/i.test(text)) return text.toLowerCase();
  throw new InvalidArgumentError("Write an image id, or at least its first 4 digits.");
}

export function decideHistory(
  name: (typeof HISTORY_COMMANDS)[number],
  globals: ReadGlobals,
  values: HistoryValues,
  words: readonly string[],
): Result<HistoryCommand, Trouble> {
  const options = readOptionsOf(name, globals, values, words);
  if (!options.ok) return options;
  const path = dirOf(values.dir ?? "");
  if (!path.ok) return path;
  const common = { path: path.value, ...options.value };
  if (name === "history") return accepted({ kind: name, ...common });
  return accepted({ kind: name, from: values.from ?? null, to: values.to ?? null, ...common });
}

export function decideRollback(
  optionsOf: (clusters: ClusterOptions["clusters"]) => ClusterOptions,
  { dir, to, dryRun }: Omit<HistoryValues, "deadline">,
  words: readonly string[],
): Result<RollbackCommand, Trouble> {
  const path = dirOf(dir ?? "");
  if (!path.ok) return path;
  const clusters = parseClusters(
    words.filter((word) => word !== "--"),
    true,
  );
  if (!clusters.ok) return clusters;
  if (clusters.value.length === 0)
    return refused("usage", "no server: add a host at the end; see `ciruela rollback --help`");
  return accepted({
    kind: "rollback",
    path: path.value,
    to: to ?? null,
    dryRun: dryRun === true,
    ...optionsOf(clusters.value),
  });
}
