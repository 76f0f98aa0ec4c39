/**
 * `ciruela rollback`: makes an earlier version current again by re-signing it. If a newer version is still being
 * deployed, the command rolls back from that version.
 */
import { imageIdPrefixOf } from "../../client/input/values.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { choicePromptOf } from "../session/editor-and-prompts.ts";
import { EXIT, EXIT_BY_ERROR, LEGACY_STATUSES } from "../session/exit-status.ts";
import { withSigningKeys } from "../session/load-credentials.ts";
import { combineResults, parseDirOption } from "../args/path-arguments.ts";
import { parseSingleCluster } from "../args/hosts.ts";
import {
  flag,
  ONE_CLUSTER_OPTIONS,
  optional,
  optionParser,
  PLAIN_OPTION,
  trustedKeysOption,
  type OptionValues,
  parseImageIdPrefix,
} from "../args/options.ts";
import { runPathCommand } from "../workflows/path-command.ts";

const OPTIONS = {
  ...ONE_CLUSTER_OPTIONS,
  faulty: optional(
    "--from <VERSION>",
    "the image ID or commit that must not be live; succeed without a change if it is not",
    optionParser(
      imageIdPrefixOf,
      "at least 4 hexadecimal digits of an image ID or a commit, as `ciruela history` or `git rev-parse` prints them",
    ),
  ),
  to: optional(
    "--to <VERSION>",
    "the image ID or commit to restore, from `ciruela history` (default: the previous version)",
    parseImageIdPrefix,
  ),
  trustedKeys: trustedKeysOption("require the rollback target to be signed by a key in FILE"),
  dryRun: flag("--dry-run", "show the target version and the differences without rolling back"),
  plain: PLAIN_OPTION,
};
type RollbackCommand = ParsedCommand<typeof OPTIONS, typeof parse>;

export default defineCommand({
  options: OPTIONS,
  common: ["--dir", "--from", "--to", "--identity", "--dry-run"],
  examples: [
    "ciruela rollback --from 1a2b3c4",
    "ciruela rollback -d /site/current web1",
    "ciruela rollback -d /site/current --to 3f9c --confirm all web1",
  ],
  remarks: [
    "The client signs the earlier version again with your deploy key and needs no local files. Servers that no longer have that version fetch it from those that kept it.",
    "If no majority of the directory's voters is available, the rollback is sent as an unconditional upload, with a warning. It goes live on the reachable servers, but succeeds only by the same rules as `sync`.",
    "Without --to, the client skips versions that were rejected or cancelled, did not pass their canary rollout or `after` hook, or were deployed by a revoked key. It names each skipped version and the cause.",
    "With --from, the command is safe to repeat, and safe after any failure. It rolls back if the named version is live, cancels it if it is still arriving, and otherwise changes nothing. A commit stands for every version that was built from it.",
    "Without --from or --to, a rollback is ambiguous if it would undo a rollback, or if the last deployment never went live or is still uploading. In a terminal, the client then asks what you mean, unless you pass --plain or --json, or CI is set. If it does not ask, it refuses if the target has `on-ambiguity: refuse`, and otherwise warns and goes back from the newest version, so that a second rollback undoes the first.",
    "In a terminal, the client also asks if the rollback would undo only a change to files, or restore a build that a later deployment has reverted. Elsewhere it only warns about those.",
  ],
  statuses: {
    ...LEGACY_STATUSES,
    [EXIT.ok]:
      "enough servers have the earlier version: as for `sync` or, without `--confirm` and once the voters have decided it, every running server if that is more than half; with `--from`, that many servers may already have had another version; with `--dry-run`, the differences were printed",
    [EXIT.destination]: "the `--dir` path is invalid",
    [EXIT.upload]:
      "the rollback is ambiguous, `--from` names no known version, no server has the version to restore, that version is signed by a revoked or untrusted key, another version was deployed first, a server rejected the rollback, no server responded, or the deadline passed",
  },
  uploads: true,
  exits: EXIT_BY_ERROR,
  parse,
  run: withSigningKeys<RollbackCommand>((command, reporter, keys) => {
    const canAsk = choicePromptOf(command) !== undefined;
    const refusesAmbiguity = command.project?.["on-ambiguity"] === "refuse" || canAsk;
    return runPathCommand({ ...command, intent: "rollback", refusesAmbiguity, canAsk }, reporter, keys);
  }),
});

function parse({ dir }: OptionValues<typeof OPTIONS>, hosts: readonly string[]) {
  return combineResults({ path: parseDirOption(dir), clusters: parseSingleCluster(hosts) });
}
