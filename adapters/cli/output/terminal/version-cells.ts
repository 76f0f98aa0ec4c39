/** The cells that describe a version in the tables of `history`, `history --all` and `status`. */
import { COMMIT_TIME_KEY } from "../../../../kernel/core/model/record.ts";
import { relativeTime } from "../../../client/report/format.ts";
import { formatPair, formatUtcTime } from "../../../client/report/notices/record-messages.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import type { Cell } from "./fitted-table.ts";
import type { VersionLabel } from "../../../client/report/version-label.ts";

const COMMIT_DIGITS = 7;
/** The width of an abbreviated commit with `+changes`. Other values of `commit` are truncated to it. */
export const COMMIT_WIDTH = 15;

/** Returns an age such as "3 minutes ago", which is abbreviated to "3m ago". */
export function ageCellOf(timeMs: number, nowMs: number): readonly [full: string, short: string] {
  const age = relativeTime(timeMs, nowMs);
  return [age, age.replace(/(\d) (\w)\w+/, "$1$2")];
}

/** Returns a time such as `2027-01-05 14:20:31`. It is abbreviated to `14:20:31` today, and otherwise to `01-05 14:20`. */
export function timeCellOf(timeMs: number, nowMs: number): readonly [full: string, short: string] {
  const [time = "", now = ""] = [timeMs, nowMs].map((each) => formatUtcTime(each).replace(" UTC", ""));
  return [time, time.slice(0, 10) === now.slice(0, 10) ? time.slice(11) : time.slice(5, 16)];
}

/** Returns the cells `COMMIT` and `MESSAGE`. The second has the first line of the message, and the other annotations. */
export function annotationCellsOf(
  annotations: VersionLabel | null | undefined,
): readonly [commit: Cell, message: Cell] {
  const {
    message = "",
    meta: { commit = "", dirty, [COMMIT_TIME_KEY]: _, ...meta } = {},
    expires,
    isChanged,
  } = annotations ?? {};
  const [firstLine = "", ...otherLines] = message.trim().split(/\r?\n/);
  const subject = printable(firstLine) + (otherLines.length > 0 ? "..." : "");
  const pairs = Object.entries(meta).map(([key, value]) => formatPair(key, value));
  const expiry = expires === undefined ? [] : [`expires ${formatUtcTime(expires)}`];
  const bracketed = (parts: readonly string[]): string => (parts.length === 0 ? "" : `[${parts.join(", ")}]`);
  const joined = (...parts: readonly string[]): string => parts.filter((part) => part !== "").join(" ");
  const short = /^[0-9a-f]{8,}$/i.test(commit) ? commit.slice(0, COMMIT_DIGITS) : printable(commit);
  const expiryDay = expiry.map((text) => text.replace(/ \S+ UTC$/, ""));
  const name = short + (commit !== "" && dirty === "true" ? "-dirty" : "");
  return [
    isChanged ? [`${name}+changes`, `${name}+`] : name,
    [
      joined(subject, bracketed([...pairs, ...expiry])),
      joined(bracketed(expiryDay), subject, bracketed(pairs)),
    ],
  ];
}
