/** `ciruela release stop` and `release retry`: their options, parsed into a command. */
import { type Command, Option } from "commander";
import type { VPath } from "../../../kernel/ids.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import type { Trouble } from "../exit.ts";
import { type CanaryStep, canarySteps } from "./canary-steps.ts";
import type { ClusterOptions } from "./cluster-options.ts";
import { parseClusters } from "./entry-points.ts";
import type { Help } from "./help.ts";
import { version } from "./history-line.ts";
import { dirOf } from "./look-line.ts";

export type ReleaseCommand = ClusterOptions & {
  readonly kind: "release";
  readonly wanted: (typeof VERBS)[number];
  readonly path: VPath;
  readonly dryRun: boolean;
  /** Of `retry`: an image id or its beginning; null: the last one that was refused or taken back. */
  readonly to: string | null;
  /** Of `retry`: servers that try the version first; null: all take it at once. */
  readonly canary: readonly CanaryStep[] | null;
};

export type ReleaseValues = {
  readonly dir?: string;
  readonly dryRun?: true;
  readonly to?: string;
  readonly canary?: readonly CanaryStep[];
};

const VERBS = ["stop", "retry"] as const;

export const RELEASE_HELP: Help = {
  examples: [
    "ciruela release stop -d /site/current node1.example.org",
    "ciruela release retry -d /site/current node1.example.org",
    "ciruela release retry -d /site/current --canary 1,all node1.example.org",
  ],
  remarks: [
    "`stop` takes back a version that not all servers show yet: it is on its way, a check looks at it, or some servers try it first. All servers have the version before then. `ciruela rollback` passes over a version that was taken back.",
    "`retry` releases a version once more that a check has refused or that was taken back, without its uploader. Some server must have it: those that others tried first have kept it where `keep-versions` is set.",
    "Both sign with your key, and upload no files.",
  ],
};

export function addReleaseOptions(command: Command): void {
  command
    .usage("[options] stop|retry -d PATH [--] ENTRY_POINT...")
    .requiredOption("-d, --dir <PATH>", "uploaded directory, such as /site/current")
    .addOption(
      new Option(
        "--to <VERSION>",
        "`retry`: image id of `ciruela history`, or its first digits (default: the last version that was refused or taken back)",
      ).argParser(version),
    )
    .addOption(
      new Option(
        "--canary <STEPS>",
        "`retry`: let some servers try the version first, as in `sync`",
      ).argParser(canarySteps),
    )
    .option("--trusted-keys <FILE>", "sign only a version that a key of this file has signed")
    .option("--dry-run", "print what would be done; change nothing");
}

/** @param words  what is to be done, and hosts */
export function decideRelease(
  optionsOf: (clusters: ClusterOptions["clusters"]) => ClusterOptions,
  { dir, dryRun, to, canary }: ReleaseValues,
  words: readonly string[],
): Result<ReleaseCommand, Trouble> {
  const [verb, ...hosts] = words.filter((word) => word !== "--");
  const wanted = VERBS.find((each) => each === verb);
  if (wanted === undefined)
    return refused("usage", "write `ciruela release stop` or `release retry`; see `ciruela release --help`");
  if (wanted === "stop" && (canary !== undefined || to !== undefined))
    return refused("usage", "--canary and --to are for `release retry`; see `ciruela release --help`");
  const path = dirOf(dir ?? "");
  if (!path.ok) return path;
  const clusters = parseClusters(hosts, true);
  if (!clusters.ok) return clusters;
  if (clusters.value.length === 0)
    return refused("usage", "no server: add a host at the end; see `ciruela release --help`");
  return accepted({
    kind: "release",
    wanted,
    path: path.value,
    dryRun: dryRun === true,
    to: to ?? null,
    canary: canary ?? null,
    ...optionsOf(clusters.value),
  });
}
