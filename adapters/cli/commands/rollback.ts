/**
 * `ciruela rollback`: makes an earlier version current again by re-signing it. If a newer version is still being
 * deployed, the command rolls back from that version.
 */
import { okResult } from "../../../kernel/core/base/result.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { EXIT, EXIT_BY_ERROR, LEGACY_STATUSES } from "../session/exit-status.ts";
import { withSigningKeys } from "../session/load-credentials.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { printable } from "../../client/report/text-formatting.ts";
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
import { changeTotalsOf, readChanges, changesBetween } from "../../client/read/version-diff.ts";
import { announcePlan } from "../../client/upload/re-sign-version.ts";
import { formatChangeTotals, printEntryChanges } from "../output/entry-changes.ts";
import { printDryRun } from "../output/release-preview.ts";
import { failRelease } from "../output/failures.ts";
import { prepareRollback } from "../../client/upload/plan-rollback.ts";
import { restoreVersion, planRestore } from "../../client/upload/restore-version.ts";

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
    "The client signs the earlier version again with your deploy key and uploads no files. Servers that no longer have that version fetch it from those that kept it.",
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
  run: withSigningKeys(rollback),
});

function parse({ dir }: OptionValues<typeof OPTIONS>, hosts: readonly string[]) {
  return combineResults({ path: parseDirOption(dir), clusters: parseSingleCluster(hosts) });
}

async function rollback(
  command: RollbackCommand,
  reporter: Reporter,
  keys: readonly SigningKey[],
): Promise<number> {
  const { path } = command;
  const prepared = await prepareRollback(command, keys, reporter);
  if (!prepared.ok) return failRelease(reporter, path, prepared);
  const plan = prepared.value;
  const { target, from, job } = plan;
  if (job === null) {
    reporter.note(plan.message);
    return EXIT.ok;
  }
  if (!command.dryRun) {
    announcePlan(reporter, plan);
    return (await restoreVersion(command, plan.state, target, job, reporter, keys)) ? EXIT.ok : EXIT.upload;
  }
  const restore = await planRestore(command, plan.state, target, job);
  const changes =
    restore.kind === "deploy"
      ? okResult(changesBetween(restore.live.index, restore.next))
      : await readChanges(command, from ?? target, target);
  if (!changes.ok) return failRelease(reporter, path, changes);
  const required = Math.max(1, ...plan.state.responding.map(({ rules }) => rules?.requiredSignatures ?? 1));
  if (required > keys.length && (target.isRejected === true || target.isTakenBack || target.isRevoked))
    reporter.note(
      `note: ${printable(path)} needs ${required} keys, and a dry run does not check the approvals: a version that was rejected, cancelled or deployed by a revoked key may need a new one`,
    );
  printEntryChanges(changes.value, reporter);
  const totals = from === null ? null : formatChangeTotals(changeTotalsOf(changes.value));
  return printDryRun(reporter, plan, { path, image: target.image, old_image: plan.newest }, totals);
}
