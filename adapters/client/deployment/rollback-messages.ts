/** The messages about the intent of a rollback: `--from`, an ambiguous command, and `sync --rollback-on-failure`. */
import type { HistoryVersion, VersionHistory } from "../../../kernel/client/deployment/history.ts";
import type {
  NotLiveOutcome,
  RollbackAmbiguity,
  RollbackChoice,
  UndoResult,
} from "../../../kernel/client/deployment/outcome.ts";
import { unreachable } from "../../../kernel/core/base/assert.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { releaseIdOf } from "../../../kernel/core/model/release.ts";
import { jsonObject } from "../report/json-schema.ts";
import { formatPathCommand } from "../report/notices/record-messages.ts";
import { formatServerNames } from "../report/notices/server-descriptions.ts";
import { printWarning, type Reporter } from "../report/reporter.ts";
import { printable, shortId } from "../report/text-formatting.ts";
import { uploadKeyOf } from "../report/upload-state.ts";
import { describeAnnotations } from "../report/version-label.ts";
import type { PlaceContext } from "./command.ts";

/** Names a release for a person, such as `19076ed6 (commit 1a2b3c4 "Fix the menu")`. */
export function nameOf(version: HistoryVersion): string {
  const label = describeAnnotations(version.annotations);
  return `${shortId(releaseIdOf(version))}${label === null ? "" : ` (${label})`}`;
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
    case "uploading":
      return `${name ?? "a new version"} is still being deployed, and is not live`;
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
  { reporter, where: { path } }: PlaceContext,
  ambiguity: RollbackAmbiguity,
): void {
  const { target } = ambiguity.plan;
  const effect = target.isPresent
    ? `only cancels that deployment, and ${nameOf(target)} stays live`
    : `restores ${nameOf(target)}`;
  printWarning(reporter, {
    reason: "ambiguous_rollback",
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
      `no server has received a version with the ID or commit ${name}: check the name and the path`,
    );
  if (holders.length > 0)
    warn(
      "still_served",
      `${id} is still live on ${formatServerNames(holders)}; run \`ciruela status\` to see why, or add --confirm all`,
    );
  const unchecked = silent.length === 0 ? "" : `; ${formatServerNames(silent)} did not respond`;
  const live = current === null ? "has no live version" : `is serving ${nameOf(current)}`;
  return `${id} is not live${holders.length > 0 ? " on the other servers" : ""}, so nothing was changed. ${where} ${live}${unchecked}.`;
}

const UNDO_OBSTACLES: Readonly<Record<Exclude<UndoResult["kind"], "undone" | "not_live">, string>> = {
  not_rejected:
    "no server has rejected it, and no hook has failed; to undo it anyway, use `ciruela rollback --from`",
  was_live: "the same files were live before this command",
  no_target: "the servers keep no earlier version that you can restore; deploy a corrected one",
  unreachable: "no server responded; check `ciruela status`, and use `ciruela rollback --from`",
};

export function reportUndo(
  { reporter, where, settings }: PlaceContext,
  image: ImageId,
  result: UndoResult,
): void {
  const { path } = where;
  const warn = (text: string): void =>
    printWarning(reporter, {
      reason: "not_rolled_back",
      message: `${printable(path)}: ${text}`,
      ...where,
      image,
    });
  if (result.kind === "not_live") return;
  if (result.kind !== "undone")
    return warn(`the deployment was not rolled back, because ${UNDO_OBSTACLES[result.kind]}`);
  const { target, holders } = result;
  if (holders.length > 0)
    return warn(
      `the rollback to ${nameOf(target)} has not reached ${formatServerNames(holders)}; to wait for it or see the cause, run \`${formatPathCommand(settings, "rollback", path, ["--from", shortId(image)])}\``,
    );
  const upload = reporter.uploads?.get(uploadKeyOf(where));
  if (upload !== undefined) upload.isUndone = true;
  // The concise format says it in the error that follows.
  if (reporter.terminal !== undefined) return;
  reporter.note(
    `Rolled back ${printable(path)} to ${nameOf(target)}, because the deployment failed.`,
    jsonObject("rolled_back", { ...where, image: target.image, old_image: image }),
  );
}
