/**
 * `ciruela rollback`: makes an earlier version current again by re-signing it. If a newer version is still being
 * deployed, the command rolls back from that version.
 */
import {
  chooseRollbackTarget,
  findSkippedVersions,
  planRollback,
  type SkipCause,
} from "../../../kernel/client/survey/release-plan.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { EXIT, EXIT_BY_ERROR, LEGACY_STATUSES } from "../session/exit-status.ts";
import { withSigningKeys } from "../session/load-credentials.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { formatServerNames } from "../../client/report/notices/server-descriptions.ts";
import { printable, shortId } from "../../client/report/text-formatting.ts";
import type { ReleaseOperation } from "../../client/report/operation-messages.ts";
import { displayId, type Reporter } from "../../client/report/reporter.ts";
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
import {
  changeTotalsOf,
  formatChangeTotals,
  changesBetween,
  printEntryChanges,
} from "../../client/read/version-diff.ts";
import { formatReadError } from "../../client/read/read-image.ts";
import {
  announcePlan,
  createPathFailer,
  failWithoutVersion,
  type ResignPlan,
  checkTarget,
  resignVersion,
  type ReleaseState,
  fetchReleaseState,
  printDryRun,
} from "../../client/upload/re-sign-version.ts";
import {
  filterTrustedVersions,
  findVersionByPrefix,
  readVersionIndex,
  type HistoryVersion,
  formatSignedBy,
  formatLookupError,
  KEEP_VERSIONS_ADVICE,
} from "../../client/read/version-history.ts";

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

const SKIP_CAUSES: Readonly<Record<SkipCause, string>> = {
  rejected: "a `check` hook rejected it",
  cancelled: "it was cancelled or failed its canary rollout",
  unverified: "it was replaced before it passed its canary rollout",
  revoked: "the servers no longer accept its key",
  after_failed: "its `after` hook failed",
  untrusted: "no key in --trusted-keys signed it",
};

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
  const { path, dryRun } = command;
  const fail = createPathFailer(reporter, path);
  const state = await fetchReleaseState(command, keys, reporter);
  if (typeof state === "number") return state;
  const selected = command.to === null ? null : await findVersionByPrefix(state, command.to, command);
  if (selected?.ok === false) return fail(selected.code, formatLookupError(reporter, path, selected));
  const target =
    selected?.value ??
    chooseRollbackTarget(state, filterTrustedVersions(state.versions, state.trust), Date.now());
  if (target === null)
    return failWithoutVersion(reporter, path, state, noTargetMessage(path, state, reporter));
  const { kind, from: newest, job } = planRollback(state, target);
  const from = kind === "restore" ? undefined : state.versions.find(({ image }) => image === newest.image);
  const signed = from === undefined ? "which is still being deployed" : formatSignedBy(from);
  const isSame = kind === "repeat";
  const isInFlight = state.arriving?.image === newest.image;
  const outdatedServers = [
    ...((isInFlight ? state.arriving?.servers : null) ?? []),
    ...state.behind,
    ...state.silent,
  ];
  if (isSame && outdatedServers.length === 0) {
    reporter.note(
      `${printable(path)}: ${displayId(reporter, target.image)} is already the current version: nothing to do`,
    );
    return EXIT.ok;
  }
  const refusal = await checkTarget(command, state, target.image, reporter);
  if (refusal !== null) return refusal;
  for (const { image, cause } of selected === null ? findSkippedVersions(state, target) : []) {
    const id = displayId(reporter, image);
    const message = `${printable(path)}: skipped ${id} because ${SKIP_CAUSES[cause]}; to roll back to it, use --to ${id}`;
    const reason = cause === "revoked" ? "revoked_skipped" : "version_skipped";
    reporter.note(
      cause === "revoked" ? `warning: ${message}` : message,
      jsonObject("warning", { reason, message, path, image }),
    );
  }
  const origin = kind === "restore" ? "no version is live, so going" : `from ${newest.image}, ${signed},`;
  const message = isSame
    ? `${printable(path)}: deploying ${target.image} again for ${formatServerNames(outdatedServers)}; to roll back to another version, use --to`
    : `${printable(path)}: ${origin} back to ${target.image}, ${formatSignedBy(target)}`;
  if (selected === null && !isSame && from !== undefined && wasRestoredAfter(from, target))
    reporter.note(
      `warning: ${shortId(from.image)} was deployed to ${printable(path)} both before and after ${shortId(target.image)}, so this rollback restores ${shortId(target.image)}; to go further back, use --to with an ID from \`ciruela history\``,
    );
  const isReversible =
    selected === null &&
    kind !== "cancel" &&
    from?.afterFailed === false &&
    !from.isRevoked &&
    !wasRestoredAfter(from, target);
  const operation: ReleaseOperation =
    isSame || kind === "restore"
      ? { kind: "redeploy", path, target }
      : { kind: "rollback", path, target, from: newest.image, isReversible };
  if (dryRun)
    return printRollbackPreview(command, newest, from ?? null, target, { message, operation }, reporter);
  announcePlan(reporter, { message, operation });
  return resignVersion(command, target.image, job, reporter, keys);
}

/**
 * Returns true if `current` was first deployed before `replaced`, which means that its latest deployment undid
 * `replaced`. The history does not show whether that was a rollback or a new upload.
 */
function wasRestoredAfter(current: HistoryVersion, replaced: HistoryVersion): boolean {
  return current.first !== null && current.first.timestamp < replaced.timestamp;
}

/**
 * Explains why `rollback` found no version to roll back to. The user can still select a skipped retained version with
 * `--to`.
 */
function noTargetMessage(path: VPath, state: ReleaseState, reporter: Reporter): string {
  const skipped = findSkippedVersions(state, null);
  const suggested = skipped.find(({ cause }) => cause === "after_failed") ?? skipped[0];
  if (suggested === undefined)
    return formatLookupError(reporter, path, {
      code: "no_such_version",
      detail: "no previous version was kept",
      remedy: `deploy the version that you want with \`ciruela sync\`; ${KEEP_VERSIONS_ADVICE}`,
    });
  const causes = skipped.map(
    ({ image, cause }) => `${displayId(reporter, image)} because ${SKIP_CAUSES[cause]}`,
  );
  const problem = `other versions are retained, but each of them was skipped (${causes.join("; ")}), so nothing was changed`;
  const remedy = `to roll back anyway, choose one from \`ciruela history\`, such as --to ${displayId(reporter, suggested.image)}`;
  const code = reporter.terminal === undefined ? "no_such_version: " : "";
  return `${printable(path)}: ${code}${problem}; ${remedy}`;
}

async function printRollbackPreview(
  command: RollbackCommand,
  newest: { readonly image: ImageId },
  from: HistoryVersion | null,
  target: HistoryVersion,
  plan: ResignPlan,
  reporter: Reporter,
): Promise<number> {
  const fail = createPathFailer(reporter, command.path);
  const targetRead = await readVersionIndex(command, target);
  if (!targetRead.ok)
    return fail(targetRead.code, formatReadError(`${command.path} ${target.image}`, targetRead));
  const currentRead = from === null ? null : await readVersionIndex(command, from);
  if (currentRead?.ok === false)
    return fail(currentRead.code, formatReadError(`${command.path} ${from?.image}`, currentRead));
  const changes = currentRead === null ? [] : changesBetween(currentRead.index, targetRead.index);
  printEntryChanges(changes, reporter);
  const totals = currentRead === null ? null : formatChangeTotals(changeTotalsOf(changes));
  const change = { path: command.path, image: target.image, old_image: newest.image };
  return printDryRun(reporter, plan, change, totals);
}
