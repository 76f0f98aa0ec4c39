/**
 * `ciruela release`: cancels a version that is not yet live on every server (`stop`), or redeploys a rejected or
 * cancelled version (`retry`).
 */
import { newestReleaseIn } from "../../../kernel/client/survey/release-history.ts";
import {
  findVersionRolledBackBy,
  findVersionToRerelease,
  isInRollout,
  chooseReturnTarget,
  planCancellation,
  planRetry,
  type RollbackPlan,
} from "../../../kernel/client/survey/release-plan.ts";
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import { okResult, errorResult, type ErrorResult } from "../../../kernel/core/base/result.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { reportInheritedExpiry } from "../../client/report/notices/expiry-messages.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { EXIT, EXIT_BY_ERROR, LEGACY_STATUSES } from "../session/exit-status.ts";
import { withSigningKeys } from "../session/load-credentials.ts";
import { formatServerNames } from "../../client/report/notices/server-descriptions.ts";
import { printable, shellQuote } from "../../client/report/text-formatting.ts";
import { displayId, type Reporter, printWarning } from "../../client/report/reporter.ts";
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
  parseCanarySteps,
} from "../args/options.ts";
import { formatCanarySteps, planCanaryRollout } from "../../client/upload/canary.ts";
import {
  announcePlan,
  type ResignPlan,
  checkTarget,
  resignVersion,
  type ReleaseState,
  fetchReleaseState,
  missingVersionError,
} from "../../client/upload/re-sign-version.ts";
import { UNKNOWN_SIGNER } from "../../client/trust/identify-signer.ts";
import { formatSignedBy, findReleaseByPrefix } from "../../client/read/version-history.ts";
import { printDryRun } from "../output/release-preview.ts";
import type { ClientErrorCode } from "../../client/report/reason-codes.ts";
import { failRelease } from "../output/failures.ts";
import type { SignedVersion } from "../../client/report/operation-messages.ts";
import { restoreVersion } from "../../client/upload/restore-version.ts";

const SUBCOMMANDS = ["stop", "retry"] as const;
const OPTIONS = {
  ...ONE_CLUSTER_OPTIONS,
  to: optional(
    "--to <VERSION>",
    "with `retry`, the image ID or ID prefix to retry (default: the last version that was rejected or cancelled)",
    parseImageIdPrefix,
  ),
  canary: optional(
    "--canary <STEPS>",
    "with `retry`, roll out in steps, as `sync --canary` does (default: all servers at once)",
    parseCanarySteps,
  ),
  trustedKeys: trustedKeysOption("require the target version to be signed by a key in FILE"),
  dryRun: flag("--dry-run", "show what would happen without changing anything"),
  plain: PLAIN_OPTION,
};
type ReleaseCommand = ParsedCommand<typeof OPTIONS, typeof parse>;
/** An exit status, or the reason why nothing was sent. */
type ReleaseResult = number | ErrorResult<ClientErrorCode>;

export default defineCommand({
  usage: "[options] stop|retry [-d PATH] [--] [HOST...]",
  options: OPTIONS,
  common: ["--dir", "--identity", "--dry-run"],
  examples: [
    "ciruela release stop -d /site/current web1",
    "ciruela release retry -d /site/current web1",
    "ciruela release retry -d /site/current --canary 1,all web1",
  ],
  remarks: [
    "`stop` cancels a version that is not yet live on every server, because it is still replicating, being checked by a hook or running on canaries. After `stop`, servers that had activated the cancelled version return to the previous version, and the other servers stay on the previous version. `ciruela rollback` skips cancelled versions.",
    "`retry` deploys a version again after it was rejected by a `check` hook or cancelled. `retry` does not need your local files, but at least one server must still have the version. Servers keep a rejected or cancelled version only if `keep-versions` is set in server.yaml.",
    "`retry` does not repeat the steps of a failed canary rollout: it deploys to all servers at once, with a warning that shows the --canary option for those steps.",
    "Both `stop` and `retry` need your deploy key. Neither `stop` nor `retry` uploads any files.",
  ],
  statuses: {
    ...LEGACY_STATUSES,
    [EXIT.ok]:
      "enough servers have the previous version (`stop`) or the retried version (`retry`): `stop` follows the rules of `sync`, and `retry` does not wait for servers that are down once the voters have decided it; with `--dry-run`, the plan was printed",
    [EXIT.destination]: "the `--dir` path is invalid",
    [EXIT.upload]:
      "there is nothing to stop or retry, no server has the version to deploy, that version is signed by a revoked key or not by a key in `--trusted-keys`, a server rejected the version, no server responded, or the deadline passed",
  },
  uploads: true,
  exits: EXIT_BY_ERROR,
  locateHosts(_, words) {
    const args = words.filter((word) => word !== "--");
    return args.length === 0 ? null : { before: args.slice(0, 1), hosts: args.slice(1) };
  },
  parse,
  run: withSigningKeys(async (command: ReleaseCommand, reporter, keys) => {
    const state = await fetchReleaseState(command, keys, reporter);
    if (!state.ok) return failRelease(reporter, command.path, state);
    const status = await (command.wanted === "stop" ? stop : retry)(command, state.value, reporter, keys);
    return typeof status === "number" ? status : failRelease(reporter, command.path, status);
  }),
});

function parse({ dir, to, canary }: OptionValues<typeof OPTIONS>, args: readonly string[]) {
  const [verb, ...hosts] = args.filter((arg) => arg !== "--");
  const wanted = SUBCOMMANDS.find((each) => each === verb);
  if (wanted === undefined)
    return errorResult(
      "see_help",
      "missing subcommand: use `ciruela release stop` or `ciruela release retry`",
    );
  if (wanted === "stop" && (canary !== null || to !== null))
    return errorResult("see_help", "--canary and --to apply only to `release retry`");
  return combineResults({
    wanted: okResult(wanted),
    path: parseDirOption(dir),
    clusters: parseSingleCluster(hosts),
  });
}

async function stop(
  command: ReleaseCommand,
  state: ReleaseState,
  reporter: Reporter,
  keys: readonly SigningKey[],
): Promise<ReleaseResult> {
  const { path, dryRun } = command;
  const newest = newestReleaseIn(state);
  const isInProgress = state.arriving !== null || state.behind.length > 0 || isInRollout(state);
  if (newest === null || !isInProgress)
    return errorResult(
      "nothing_open",
      `${printable(path)}: there is nothing to stop, because every reachable server is serving ${newest === null ? "nothing" : displayId(reporter, newest.image)}; use \`ciruela rollback\` to return to the previous version`,
    );
  const cancelled = findVersionRolledBackBy(state, newest);
  const before = chooseReturnTarget(state, "stop", newest);
  const survivor = cancelled === null ? before : newest;
  const refusal = survivor === null ? null : await checkTarget(command, state, survivor.image, reporter);
  if (refusal !== null) return refusal;
  const keep = async (target: SignedVersion, stopped: RollbackPlan["from"], message: string) => {
    const [from, job] = [stopped.image, planCancellation(state, stopped, target.image, Date.now())];
    reportInheritedExpiry(reporter, path, state.responding, target.image, job);
    const plan: ResignPlan = { message, operation: { kind: "stop", path, target, from } };
    if (dryRun) return printDryRun(reporter, plan, { path, image: target.image, old_image: from });
    announcePlan(reporter, plan);
    return (await resignVersion(command, target.image, job, reporter, keys)) ? EXIT.ok : EXIT.upload;
  };
  if (cancelled !== null) {
    const message = `${printable(path)}: ${cancelled.image} is already cancelled; keeping ${newest.image}`;
    const listed = state.versions.find(({ image }) => image === newest.image);
    return keep(listed ?? { ...newest, ...UNKNOWN_SIGNER }, cancelled, message);
  }
  if (before === null)
    return missingVersionError(
      command,
      state,
      `${printable(path)}: there is no version to return to, because ${displayId(reporter, newest.image)} ${state.responding.some(({ rules }) => rules?.deletedAt ?? rules?.removedUntil) ? "is the first one since the path was removed, or no server kept the previous one; run `ciruela delete` to remove the path again, or" : "is the first one or no server kept the previous one;"} deploy a corrected version instead`,
    );
  const message = `${printable(path)}: cancelling ${newest.image} and keeping ${before.image}, ${formatSignedBy(before)}`;
  return keep(before, newest, message);
}

async function retry(
  command: ReleaseCommand,
  state: ReleaseState,
  reporter: Reporter,
  keys: readonly SigningKey[],
): Promise<ReleaseResult> {
  const { path, canary, dryRun } = command;
  const { refused, arriving } = state;
  if (arriving !== null)
    return errorResult(
      "nothing_open",
      `${printable(path)}: ${displayId(reporter, arriving.image)} is still being deployed: wait for it, or run \`ciruela release stop\` first`,
    );
  const selected =
    command.to === null ? null : await findReleaseByPrefix(state, command.to, command, reporter);
  if (selected?.ok === false) return selected;
  const target = selected?.value ?? findVersionToRerelease(state, canary !== null);
  if (target === null && refused !== null)
    return missingVersionError(
      command,
      state,
      `${printable(path)}: a \`check\` hook rejected ${displayId(reporter, refused.image)}, and no server has kept it: deploy it again with \`ciruela sync\``,
    );
  if (target === null)
    return errorResult(
      "nothing_open",
      `${printable(path)}: there is nothing to retry, because no version was rejected or cancelled`,
    );
  const refusal = await checkTarget(command, state, target.image, reporter, "release retry");
  if (refusal !== null) return refusal;
  // There is no current version if the path's first deployment failed.
  const current = state.versions.find(({ isPresent }) => isPresent) ?? null;
  const where =
    target === current && state.behind.length > 0 ? `, for ${formatServerNames(state.behind)}` : "";
  const message = `${printable(path)}: retrying ${target.image}, ${formatSignedBy(target)}${where}`;
  const plan: ResignPlan = { message, operation: { kind: "redeploy", path, target } };
  const reverted = selected === null && target === current ? findVersionRolledBackBy(state, target) : null;
  if (reverted !== null)
    reporter.note(
      `note: this completes the rollback to ${displayId(reporter, target.image)}; to deploy the reverted version again, add --to ${displayId(reporter, reverted.image)}`,
    );
  else if (canary === null && target.canarySteps !== undefined) {
    const option = `--canary ${shellQuote(formatCanarySteps(target.canarySteps, state.responding))}`;
    const message = `${printable(path)}: the failed rollout of ${displayId(reporter, target.image)} had canary steps, but this retry deploys to all servers at once; to repeat the steps, add ${option}`;
    printWarning(reporter, { reason: "canary_skipped", message, path, image: target.image });
  } else if (canary === null)
    reporter.note(
      "note: a retry deploys to all servers at once, without canary steps; to retry in steps, add an option such as --canary 1,all",
    );
  const planned = planRetry(state, target, Date.now());
  const { oldImage } = planned;
  reportInheritedExpiry(reporter, path, state.responding, target.image, planned);
  if (dryRun)
    return printDryRun(reporter, plan, { path, image: target.image, old_image: oldImage ?? target.image });
  announcePlan(reporter, plan);
  const job: UploadJob = {
    source: "" as RootName, // No local files are read.
    path,
    mode: "replace",
    ...planned,
  };
  const jobs =
    canary === null
      ? okResult([job])
      : await planCanaryRollout({ ...command, uploads: [job] }, canary, keys, reporter, () => command.to);
  if (!jobs.ok) return jobs;
  const isDeployed = await restoreVersion(command, state, target, jobs.value[0] ?? job, reporter, keys);
  return isDeployed ? EXIT.ok : EXIT.upload;
}
