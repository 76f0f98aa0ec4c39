/** Building blocks of the concise terminal format: relative times, lists and tables. */
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { printFingerprint } from "../../crypto/ssh-keys/public-keys.ts";
import { pluralise } from "../../plural.ts";
import { printable, displayWidthOf } from "./text-formatting.ts";

const LISTED_NAMES_MAX = 5;
const KEY_NAME_LENGTH_MAX = 40;
/** Length of `SHA256:` plus eight characters, which is enough to find the key in the output of `ssh-keygen -l`. */
const SHORT_FINGERPRINT_LENGTH = 15;
export const COLUMN_GAP = "  ";

/** Joins names into a phrase such as "web1 and web2" or "web1, web2, web3, web4 and 12 more". */
export function joinNames(names: readonly string[], max = LISTED_NAMES_MAX): string {
  const listed = names.length > max ? names.slice(0, max - 1) : names;
  return joinWithAnd(listed === names ? names : [...listed, `${names.length - listed.length} more`]);
}

export function joinWithAnd(parts: readonly string[]): string {
  return parts.length <= 1 ? parts.join("") : `${parts.slice(0, -1).join(", ")} and ${parts.at(-1)}`;
}

/** Orders names so that `web2` precedes `web10`. */
export function compareNames(a: string, b: string): number {
  const pad = (name: string): string => name.replace(/\d+/g, (digits) => digits.padStart(10, "0"));
  const [first, second] = [pad(a), pad(b)];
  return first < second ? -1 : Number(first > second);
}

export function capitalise(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Groups items by key, in order of first appearance. */
export function groupBy<Item, Key>(items: Iterable<Item>, keyOf: (item: Item) => Key): Map<Key, Item[]> {
  const groups = new Map<Key, Item[]>();
  for (const item of items) {
    const key = keyOf(item);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [item]);
    else group.push(item);
  }
  return groups;
}

const TIME_UNITS = [
  ["year", 365 * 86_400_000],
  ["day", 86_400_000],
  ["hour", 3_600_000],
  ["minute", 60_000],
  ["second", 1_000],
] as const;
/** A timestamp at most this far in the future is treated as ordinary clock skew. */
const CLOCK_SKEW_MS = 60_000;

/** Formats a time relative to now, such as "just now", "3 minutes ago" or, if a clock is wrong, "in 2 hours". */
export function relativeTime(timeMs: number, nowMs: number): string {
  const ageMs = nowMs - timeMs;
  const unit = TIME_UNITS.find(([, unitMs]) => Math.abs(ageMs) >= unitMs);
  if (unit === undefined || (ageMs < 0 && -ageMs <= CLOCK_SKEW_MS)) return "just now";
  const amount = pluralise(Math.floor(Math.abs(ageMs) / unit[1]), unit[0]);
  return ageMs > 0 ? `${amount} ago` : `in ${amount}`;
}

/** Formats a duration, such as "0.7 s", "42 s" or "3 min 20 s". */
export function formatDuration(ms: number): string {
  if (ms < 9_950) return `${Math.max(0.1, ms / 1_000).toFixed(1)} s`;
  const seconds = Math.round(ms / 1_000);
  return seconds < 60 ? `${seconds} s` : `${Math.floor(seconds / 60)} min ${seconds % 60} s`;
}

/** Names a key by its comment, or by the start of its fingerprint if it has none. */
export function keyName(key: PublicKey | null, comment: string | null): string {
  if (key === null) return "unknown key";
  if (comment === null || comment.trim() === "")
    return `${printFingerprint(key).slice(0, SHORT_FINGERPRINT_LENGTH)}...`;
  const isLong = comment.length > KEY_NAME_LENGTH_MAX;
  return printable(isLong ? `${comment.slice(0, KEY_NAME_LENGTH_MAX)}...` : comment);
}

/** Pads table cells so that the columns line up. Cells must already be escaped, since escaping changes their width. */
export function alignColumns(rows: readonly (readonly string[])[]): readonly string[] {
  const widths: number[] = [];
  for (const row of rows)
    for (const [column, cell] of row.entries())
      widths[column] = Math.max(widths[column] ?? 0, displayWidthOf(cell));
  const pad = (cell: string, column: number): string =>
    cell + " ".repeat((widths[column] ?? 0) - displayWidthOf(cell));
  return rows.map((row) => row.map(pad).join(COLUMN_GAP).trimEnd());
}

/**
 * Renders a table without its empty columns. The last column may wrap. If the terminal is too narrow for the others, each row becomes a
 * block of labelled lines, so that no cell is truncated.
 */
export function renderTable(
  headers: readonly string[],
  rows: readonly (readonly string[])[],
  terminalColumns: number,
): readonly string[] {
  const isUsed = headers.map((_, column) => rows.some((row) => (row[column] ?? "") !== ""));
  const table = [headers, ...rows].map((row) => row.filter((_, column) => isUsed[column]));
  const [labels = [], ...body] = table;
  const fixedPart = alignColumns(table.map((row) => [...row.slice(0, -1), labels.at(-1) ?? ""]));
  if (displayWidthOf(fixedPart[0] ?? "") <= terminalColumns) return alignColumns(table);
  return body.flatMap((row, index) => [
    ...(index === 0 ? [] : [""]),
    ...alignColumns(row.flatMap((cell, column) => (cell === "" ? [] : [[labels[column] ?? "", cell]]))),
  ]);
}
