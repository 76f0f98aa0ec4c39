/**
 * `ciruela rollback`: makes an earlier version current again by re-signing it. If a newer version is still being
 * deployed, the command rolls back from that version.
 */
import { defineCommand, type ParsedCommand } from "../command.ts";
import { EXIT, EXIT_BY_ERROR, LEGACY_STATUSES } from "../session/exit-status.ts";
import { withSigningKeys } from "../session/load-credentials.ts";
import { combineResults, parseDirOption } from "../args/path-arguments.ts";
import { parseSingleCluster } from "../args/hosts.ts";
import {
  flag,
  ONE_CLUSTER_OPTIONS,
  optional,
  PLAIN_OPTION,
  trustedKeysOption,
  type OptionValues,
  parseImageIdPrefix,
} from "../args/options.ts";
import { runPathCommand } from "../workflows/path-command.ts";

const OPTIONS = {
  ...ONE_CLUSTER_OPTIONS,
  to: optional(
    "--to <VERSION>",
    "image ID or ID prefix from `ciruela history` (default: the previous version)",
    parseImageIdPrefix,
  ),
  trustedKeys: trustedKeysOption("require the rollback target to be signed by a key in FILE"),
  dryRun: flag("--dry-run", "show the target version and the differences without rolling back"),
  plain: PLAIN_OPTION,
};
type RollbackCommand = ParsedCommand<typeof OPTIONS, typeof parse>;

export default defineCommand({
  options: OPTIONS,
  common: ["--dir", "--to", "--identity", "--dry-run"],
  examples: [
    "ciruela rollback -d /site/current web1",
    "ciruela rollback -d /site/current --to 3f9c --confirm all web1",
  ],
  remarks: [
    "The client signs the earlier version again with your deploy key and needs no local files. Servers that no longer have that version fetch it from those that kept it.",
    "If no majority of the directory's voters is available, the rollback is sent as an unconditional upload, with a warning. It goes live on the reachable servers, but succeeds only by the same rules as `sync`.",
    "Without --to, the client skips versions that were rejected or cancelled, did not pass their canary rollout or `after` hook, or were deployed by a revoked key. It names each skipped version and the cause.",
    "A second rollback without --to undoes the first. To restore a version older than the previous one, pass its image ID to --to.",
  ],
  statuses: {
    ...LEGACY_STATUSES,
    [EXIT.ok]:
      "enough servers have the earlier version: as for `sync` or, without `--confirm` and once the voters have decided it, every running server if that is more than half; with `--dry-run`, the differences were printed",
    [EXIT.destination]: "the `--dir` path is invalid",
    [EXIT.upload]:
      "no server has the version to restore, that version is signed by a revoked key or not by a key in `--trusted-keys`, another version was deployed first, a server rejected the rollback, no server responded, or the deadline passed",
  },
  uploads: true,
  exits: EXIT_BY_ERROR,
  parse,
  run: withSigningKeys<RollbackCommand>((command, reporter, keys) =>
    runPathCommand({ ...command, intent: "rollback" }, reporter, keys),
  ),
});

function parse({ dir }: OptionValues<typeof OPTIONS>, hosts: readonly string[]) {
  return combineResults({ path: parseDirOption(dir), clusters: parseSingleCluster(hosts) });
}
