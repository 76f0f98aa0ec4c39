/** The messages about what a deployment has replaced (`kernel/client/deployment/replaced-version.ts`). */
import type { DiscardedChanges, ReplacementNotice } from "../../../kernel/client/deployment/outcome.ts";
import { pluralise } from "../../plural.ts";
import { jsonObject } from "../report/json-schema.ts";
import { printWarning } from "../report/reporter.ts";
import { printable, shortId, textOfPath } from "../report/text-formatting.ts";
import { describeAnnotations } from "../report/version-label.ts";
import type { PlaceContext } from "./command.ts";
import { joinNames, keyName } from "../report/format.ts";
import { formatPathCommand, formatUtcTime } from "../report/notices/record-messages.ts";
import { formatFileSample } from "../report/notices/retain-messages.ts";

export function printReplacementNotice(context: PlaceContext, notice: ReplacementNotice): void {
  const { command, reporter, where } = context;
  const name = printable(command.clusters.length > 1 ? `${where.cluster}:${where.path}` : where.path);
  if (notice.kind === "files_removed")
    return reporter.note(
      `${name}: removed ${pluralise(notice.count, "file")} that the source does not have.`,
      jsonObject("removed", { ...where, files: notice.count }),
    );
  if (notice.kind === "changes_discarded") {
    const message = `${name}: ${describeDiscardedChanges(context, notice)}`;
    return printWarning(reporter, { reason: notice.kind, message, ...where, image: notice.image });
  }
  const [own, later] = [
    describeAnnotations({ meta: notice.own.meta ?? {} }),
    describeAnnotations(notice.later),
  ];
  const text =
    command.dryRun === true
      ? `${own} would replace the later ${later}`
      : `${own} has replaced the later ${later}; if that is a mistake, deploy the later commit again`;
  printWarning(reporter, { reason: notice.kind, message: `${name}: ${text}`, ...where });
}

const AUTHORS_MAX = 5;

function describeDiscardedChanges(context: PlaceContext, discarded: DiscardedChanges): string {
  const { changes, files } = discarded;
  const isDryRun = context.command.dryRun === true;
  const authors = changes.slice(0, AUTHORS_MAX).map(({ key, comment, time, message }) => {
    const label = describeAnnotations(message === undefined ? {} : { message });
    return `${keyName(key, comment)} at ${formatUtcTime(time)}${label === null ? "" : ` (${label})`}`;
  });
  if (changes.length > AUTHORS_MAX) authors.push(pluralise(changes.length - AUTHORS_MAX, "other"));
  const subject = files === null ? "files" : formatFileSample(files.map(({ path }) => path));
  const effect = `this deployment ${isDryRun ? "would discard" : "has discarded"} the changes to ${subject}`;
  const cause = authors.length === 0 ? "" : `, last made by ${joinNames(authors)}`;
  return `${effect}${cause}; ${isDryRun ? "to keep them, make them in the source too" : adviseOnRestoring(context, discarded)}`;
}

/** A rollback would also restore the old build, so the remedy copies single files. */
function adviseOnRestoring(
  { settings, where }: PlaceContext,
  { image, isKept, files }: DiscardedChanges,
): string {
  if (!isKept) return "no server keeps them, so make them again if you need them";
  const run = (name: string, ...options: readonly string[]): string =>
    formatPathCommand(settings, name, where.path, options);
  const [first, id] = [files?.[0], shortId(image)];
  const file = first === undefined ? "/FILE" : textOfPath(first.path);
  // In a pipe, `put-file` would deploy an empty file if the version is no longer kept.
  const copy = `${id}.restored`;
  const command =
    first?.wasRemoved === true
      ? run("patch", "--remove", file)
      : `${run("cat", "--version", id, "-f", file)} > ${copy} && ${run("put-file", "-s", copy, "-f", file)}`;
  if (files === null)
    return `\`${run("diff", "--from", id)}\` lists the files that differ; to restore one while that version is kept, run \`${command}\``;
  return `to restore ${files.length === 1 ? "them" : "the first file"} while that version is kept, run \`${printable(command)}\``;
}
