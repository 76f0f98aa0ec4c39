/** Computes and prints the differences between two versions, entry by entry and as totals. */
import { type TreeDifference, differencesBetween } from "../../../kernel/core/index/trees/difference.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import { findFile, sizeOf } from "../../../kernel/core/index/accessors.ts";
import { jsonObject, type NestedJsonFields } from "../report/json-schema.ts";
import { formatBytes, printable, textOfPath } from "../report/text-formatting.ts";
import type { Reporter } from "../report/reporter.ts";

export type EntryChange = TreeDifference & {
  /**
   * The size of the file in the older version, or null if the entry is not a file there. `after` is the same for the
   * newer version.
   */
  readonly before: number | null;
  readonly after: number | null;
};

/**
 * Labels for each kind of difference in text output. JSON output uses the kinds themselves, as `ciruela audit` does.
 */
const CHANGE_LABELS: Readonly<Record<TreeDifference["kind"], string>> = {
  extra: "added",
  missing: "removed",
  type: "type",
  mode: "mode",
  content: "content",
  target: "target",
};

export type ChangeTotals = {
  readonly added: number;
  readonly changed: number;
  readonly removed: number;
  /** The total size of the files that were added or whose content changed. */
  readonly bytes: number;
};

export function changesBetween(older: PackedIndex, newer: PackedIndex): readonly EntryChange[] {
  return differencesBetween(older, newer).map((each) => ({
    ...each,
    before: fileSizeOf(older, each),
    after: fileSizeOf(newer, each),
  }));
}

export function changeTotalsOf(changes: readonly EntryChange[]): ChangeTotals {
  const count = (matches: (kind: TreeDifference["kind"]) => boolean): number =>
    changes.filter(({ kind }) => matches(kind)).length;
  return {
    added: count((kind) => kind === "extra"),
    changed: count((kind) => kind !== "extra" && kind !== "missing"),
    removed: count((kind) => kind === "missing"),
    bytes: changes.reduce((sum, { kind, after }) => sum + (kind === "mode" ? 0 : (after ?? 0)), 0),
  };
}

function fileSizeOf(index: PackedIndex, { path }: TreeDifference): number | null {
  const at = findFile(index, path);
  return at < 0 ? null : sizeOf(index, at);
}

export function formatChangeTotals({ added, changed, removed, bytes }: ChangeTotals): string {
  return `${added} added, ${changed} changed, ${removed} removed, ${formatBytes(bytes)}`;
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
}

/** Prints one line for each difference, without file sizes. */
export function printDifferences(differences: readonly TreeDifference[], reporter: Reporter): void {
  for (const { kind, path: bytes } of differences) {
    const path = textOfPath(bytes);
    reporter.data(`${CHANGE_LABELS[kind]}  ${printable(path)}`, jsonObject("difference", { kind, path }));
  }
}
