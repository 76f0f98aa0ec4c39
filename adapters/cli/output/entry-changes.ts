/** Prints the differences between two versions, entry by entry and as totals. */
import type { TreeDifference } from "../../../kernel/core/index/trees/difference.ts";
import { jsonObject, type NestedJsonFields } from "../../client/report/json-schema.ts";
import { formatBytes, printable, textOfPath } from "../../client/report/text-formatting.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { type ChangeTotals, type EntryChange, CHANGE_LABELS } from "../../client/read/version-diff.ts";

export const NOT_COMPARED_NOTE =
  "note: the versions have different block sizes, so their equally long files above 32 KiB are not_compared, and may be identical";

export function formatChangeTotals({ added, changed, removed, retained, bytes }: ChangeTotals): string {
  const kept = retained === undefined ? "" : `, ${retained} retained`;
  return `${added} added, ${changed} changed, ${removed} removed${kept}, ${formatBytes(bytes)}`;
}

export function formatEntryChange({ kind, path, before, after }: EntryChange): string {
  const sizes = [before, after].flatMap((size) => (size === null ? [] : [formatBytes(size)]));
  const size = sizes.length === 0 ? "" : `  ${sizes.join(" -> ")}`;
  return `${CHANGE_LABELS[kind]}  ${printable(textOfPath(path))}${size}`;
}

export function entryChangeToJson({
  kind,
  path,
  before,
  after,
}: EntryChange): NestedJsonFields<"file_change"> {
  return { kind, path: textOfPath(path), old_size: before, size: after };
}

export function printEntryChanges(changes: readonly EntryChange[], reporter: Reporter): void {
  for (const change of changes)
    reporter.data(formatEntryChange(change), jsonObject("difference of diff", entryChangeToJson(change)));
  if (changes.some(({ kind }) => kind === "not_compared")) reporter.note(NOT_COMPARED_NOTE);
}

/** Prints one line for each difference, without file sizes. */
export function printDifferences(differences: readonly TreeDifference[], reporter: Reporter): void {
  for (const { kind, path: bytes } of differences) {
    const path = textOfPath(bytes);
    reporter.data(`${CHANGE_LABELS[kind]}  ${printable(path)}`, jsonObject("difference", { kind, path }));
  }
}
