/** The messages about the intent of a rollback: `--from`, an ambiguous command, and `sync --rollback-on-failure`. */
import type { HistoryVersion, VersionHistory } from "../../../kernel/client/deployment/history.ts";
import type {
  NotLiveOutcome,
  RollbackAmbiguity,
  RollbackChoice,
  TestFailure,
  UndoResult,
  ChangedBuild,
} from "../../../kernel/client/deployment/outcome.ts";
import type { RestorationFault } from "../../../kernel/client/outcome/restoration.ts";
import { unreachable } from "../../../kernel/core/base/assert.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { releaseIdOf } from "../../../kernel/core/model/release.ts";
import { jsonObject } from "../report/json-schema.ts";
import { formatPathCommand } from "../report/notices/record-messages.ts";
import { formatServerNames } from "../report/notices/server-descriptions.ts";
import { adviseOnRestoration, describeRestorationFaults } from "../report/outcome/describe-restoration.ts";
import { printWarning, type Reporter, displayId, type Warning } from "../report/reporter.ts";
import { printable, shortId } from "../report/text-formatting.ts";
import { uploadKeyOf } from "../report/upload-state.ts";
import { describeAnnotations, describeVersion } from "../report/version-label.ts";
import type { PlaceContext } from "./command.ts";
import type { BuildRef } from "../../../kernel/core/model/origin.ts";

/** Names a release for a person, such as `19076ed6 (commit 1a2b3c4 "Fix the menu")`. */
export function nameOf(version: HistoryVersion): string {
  const label = describeVersion(version);
  return `${shortId(releaseIdOf(version))}${label === null ? "" : ` (${label})`}`;
}

export function labelOfBuild({ commit }: BuildRef): string | null {
  return describeAnnotations(commit === undefined ? undefined : { meta: { commit } });
}

export function nameOfBuild(build: BuildRef): string {
  const label = labelOfBuild(build);
  return `${shortId(build.id)}${label === null ? "" : ` (${label})`}`;
}

/** Explains that a later change keeps the build `id` live, and how to remove both. */
export function describeChange(
  { settings, where }: PlaceContext,
  id: string,
  { current, isCertain, target }: ChangedBuild,
): string {
  const state = isCertain
    ? `${id} is still live, because ${nameOf(current)} is a later change to its files`
    : `${id} may still be live, because the records do not show whether ${nameOf(current)} is a change to its files`;
  if (target === null) return `${state}; the servers keep no earlier version, so deploy a corrected build`;
  const command = formatPathCommand(settings, "rollback", where.path, ["--to", shortId(releaseIdOf(target))]);
  return `${state}; to remove it together with the later changes, run \`${command}\``;
}

function findListed({ versions }: VersionHistory, image: ImageId): HistoryVersion | undefined {
  return versions.find((each) => each.image === image || each.aliases?.includes(image));
}

function nameOfImage(history: VersionHistory, image: ImageId): string {
  const version = findListed(history, image);
  return version === undefined ? shortId(image) : nameOf(version);
}

/** Explains why a rollback is ambiguous, as a clause. */
export function describeAmbiguity({ cause, other, plan: { history } }: RollbackAmbiguity): string {
  const name = other === null ? null : nameOfImage(history, other);
  switch (cause) {
    case "rolled_back":
      return name === null
        ? "a rollback has restored the live version"
        : `${name} has already been rolled back`;
    case "never_live":
      return `the last deployment${name === null ? "" : `, ${name},`} has failed or was cancelled`;
    case "not_restored":
      return history.refused?.image === other
        ? `a \`check\` hook has rejected the last attempt to restore ${name ?? "an earlier version"}`
        : `the last attempt to restore ${name ?? "an earlier version"} has failed`;
    case "uploading":
      return `${name ?? "a new version"} is still being deployed, and is not live`;
    case "changed": {
      const root = history.versions.find(({ isPresent }) => isPresent)?.origin?.root;
      return `the live version is a change to the files of ${root === undefined ? "a build" : nameOfBuild(root)}`;
    }
    case "reverted":
      return `the last deployment has reverted ${name ?? "a build"}`;
    default:
      return unreachable(cause);
  }
}

export type DescribedChoice = {
  readonly effect: string;
  /** The command and the options that state this meaning, or null if no command is needed. */
  readonly command: { readonly intent: "rollback" | "stop"; readonly options: readonly string[] } | null;
};

export function describeChoices({
  cause,
  choices,
  plan: { history },
}: RollbackAmbiguity): readonly DescribedChoice[] {
  const idOf = (image: ImageId): string => {
    const version = findListed(history, image);
    return shortId(version === undefined ? image : releaseIdOf(version));
  };
  function effectOf({ result, command }: RollbackChoice, at: number): string {
    if (result === null) return "Leave the path without a version";
    if (cause === "changed" && at > 0)
      return at === 1 ? "Undo only the last change, and keep that build" : `Go back to ${nameOf(result)}`;
    if (at > 0) return `${command?.to === undefined ? "Go back to" : "Restore"} ${nameOf(result)}`;
    const cancels = cause === "uploading" || command?.intent === "stop";
    return `${cancels ? "Cancel that deployment, and keep" : "Keep"} ${nameOf(result)}`;
  }
  return choices.map((choice, at) => {
    const { intent, faulty, to } = choice.command ?? {};
    const options = faulty ? ["--from", idOf(faulty)] : to ? ["--to", idOf(to)] : [];
    return { effect: effectOf(choice, at), command: intent === undefined ? null : { intent, options } };
  });
}

export function warnAboutAmbiguity(
  { reporter, settings, where: { path } }: PlaceContext,
  ambiguity: RollbackAmbiguity,
): void {
  const { target } = ambiguity.plan;
  if (ambiguity.cause === "changed") {
    const earlier = ambiguity.choices.at(-1)?.result ?? target;
    const command = formatPathCommand(settings, "rollback", path, ["--to", shortId(releaseIdOf(earlier))]);
    const message = `${printable(path)}: ${describeAmbiguity(ambiguity)}, so this rollback undoes only that change, and the build stays live; to go back to ${nameOf(earlier)}, run \`${command}\``;
    return printWarning(reporter, { reason: "build_stays_live", message, path, image: target.image });
  }
  const effect = target.isPresent
    ? `only cancels that deployment, and ${nameOf(target)} stays live`
    : ambiguity.cause === "not_restored" && ambiguity.other === target.image
      ? "tries that again"
      : `restores ${nameOf(target)}`;
  printWarning(reporter, {
    reason: ambiguity.cause === "reverted" ? "reverted_build_restored" : "ambiguous_rollback",
    message: `${printable(path)}: ${describeAmbiguity(ambiguity)}, so this rollback ${effect}; to state what you mean, use --from or --to`,
    path,
    image: target.image,
  });
}

/** Reports that `--from` has found nothing to do, and returns the last line. */
export function reportNotLive(
  reporter: Reporter,
  path: VPath,
  { name, isKnown, current, holders, silent }: NotLiveOutcome,
): string {
  const [where, id] = [printable(path), shortId(name)];
  const warn = (reason: "version_unknown" | "still_served", text: string): void =>
    printWarning(reporter, { reason, message: `${where}: ${text}`, path });
  if (!isKnown)
    warn(
      "version_unknown",
      `no server has received a version with the ID or commit ${name}: check the name and the path; if a later commit was deployed with its changes, name that one`,
    );
  if (holders.length > 0)
    warn(
      "still_served",
      `${id} is still live on ${formatServerNames(holders)}; run \`ciruela status\` to see why, or add --confirm all`,
    );
  const unchecked = silent.length === 0 ? "" : `; ${formatServerNames(silent)} did not respond`;
  const live = current === null ? "has no live version" : `is serving ${nameOf(current)}`;
  const state = isKnown
    ? `${id} is not live${holders.length > 0 ? " on the other servers" : ""}`
    : `No version has the ID or commit ${id}`;
  return `${state}, so nothing was changed. ${where} ${live}${unchecked}.`;
}

/** @param command the rollback that names the failed version */
function describeObstacle(
  kind: Exclude<UndoResult["kind"], "undone" | "not_live" | "changed">,
  command: string,
): string {
  return {
    not_rejected: `no server has rejected it, and no hook has failed; to undo it anyway, run ${command}`,
    built_upon: "no hook has failed for it, and the live version may be a later change to its files",
    was_live: `the same files were live before this command; to remove them anyway, run ${command}`,
    untested: `its test has no result; it is still live, and to undo it, run ${command}`,
    redeployed: `a later command has made the same files live again; to undo that, run ${command}`,
    hook_running: `its \`after\` hook is still running; it is still live, so check \`ciruela status\`, and if the hook fails, run ${command}`,
    contested: `a later deployment has not finished; it is still live, and to remove it and cancel that deployment, run ${command}`,
    no_target: "the servers keep no earlier version that you can restore; deploy a corrected one",
    unreachable: `no server responded; check \`ciruela status\`, and run ${command}`,
  }[kind];
}

export function reportUndo(context: PlaceContext, image: ImageId, result: UndoResult): void {
  const { reporter, where, settings } = context;
  const { path } = where;
  const id = shortId(displayId(reporter, image));
  const command = `\`${formatPathCommand(settings, "rollback", path, ["--from", id])}\``;
  const warn = (text: string, reason: Warning["reason"] = "not_rolled_back"): void =>
    printWarning(reporter, {
      reason,
      message: `${printable(path)}: ${text}`,
      ...where,
      image,
    });
  if (result.kind === "not_live") return;
  if (result.kind === "changed")
    return warn(`the deployment was not rolled back: ${describeChange(context, id, result)}`);
  if (result.kind !== "undone")
    return warn(`the deployment was not rolled back, because ${describeObstacle(result.kind, command)}`);
  const { target, holders, faults } = result;
  const upload = reporter.uploads?.get(uploadKeyOf(where));
  if (upload !== undefined) upload.restored = target.image;
  const explain = (some: readonly RestorationFault[], effect: string): string => {
    const options = ["--to", shortId(releaseIdOf(target))];
    const remedy = adviseOnRestoration(
      some.map(({ kind }) => kind),
      (name) => `\`${formatPathCommand(settings, name, path, options)}\``,
    );
    return `${describeRestorationFaults(some, nameOf(target), formatServerNames)}, ${effect}; ${remedy}`;
  };
  const rejections = faults.filter(({ kind }) => kind === "check_rejected");
  const unhealthy = faults.filter((each) => !rejections.includes(each));
  const unreached = holders.filter((holder) => !rejections.some(({ server }) => server === holder));
  // The concise error repeats the faults, but the client surveys only a few failed uploads for it.
  const isRepeated = reporter.terminal !== undefined && reporter.uploads?.size === 1;
  if (unhealthy.length > 0 && !isRepeated)
    warn(explain(unhealthy, "and that version stays live"), "restored_unhealthy");
  if (rejections.length > 0 && holders.length > unreached.length && !isRepeated)
    warn(explain(rejections, `so ${id} stays live there`));
  if (unreached.length > 0)
    warn(
      `the rollback to ${nameOf(target)} has not reached ${formatServerNames(unreached)}; to wait for it or see the cause, run ${command}`,
    );
  if (holders.length > 0) return;
  if (upload !== undefined) upload.isUndone = true;
  // The concise format says it in the error that follows.
  if (reporter.terminal !== undefined) return;
  reporter.note(
    `Rolled back ${printable(path)} to ${nameOf(target)}, because the deployment failed.`,
    jsonObject("rolled_back", { ...where, image: target.image, old_image: image }),
  );
}

export type UndoneDeployment = { readonly context: PlaceContext; readonly result: UndoResult };

/** Prints the last line of a job whose test has not passed. `reportUndo` has already explained each build that stays. */
export function reportFailedTest(
  reporter: Reporter,
  { kind, how }: TestFailure,
  undone: readonly UndoneDeployment[],
): void {
  const states = undone.map(({ context: { where }, result }) => {
    const path = printable(where.path);
    if (result.kind === "not_live") return `${path} already has another version`;
    return result.kind === "undone" && result.holders.length === 0
      ? `${path} was rolled back to ${nameOf(result.target)}`
      : `${path} was not rolled back: see the warning above`;
  });
  const reason = kind === "failed" ? "test_failed" : "test_unfinished";
  reporter.error(reason, [`the test ${how}`, ...new Set(states)].join("; "));
}
