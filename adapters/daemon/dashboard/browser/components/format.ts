/** Formats times, sizes, image IDs and status messages for the dashboard. */
import { formatBytes } from "../../../../format-bytes.ts";
import type { ActiveDownload } from "../model/response-parser.ts";
import type { RolloutStatus } from "../model/rollout-status.ts";

const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });
const day = new Intl.DateTimeFormat(undefined, { day: "numeric", month: "short" });
const full = new Intl.DateTimeFormat(undefined, {
  dateStyle: "medium",
  timeStyle: "long", // Includes the time zone.
  hourCycle: "h23",
});
const zoned = new Intl.DateTimeFormat(undefined, { timeStyle: "long", hourCycle: "h23" });

const SECOND_MS = 1_000;
const AGE_UNITS = [
  { name: "s", ms: SECOND_MS, most: 60 * SECOND_MS },
  { name: "min", ms: 60 * SECOND_MS, most: 3_600 * SECOND_MS },
  { name: "h", ms: 3_600 * SECOND_MS, most: 48 * 3_600 * SECOND_MS },
  { name: "days", ms: 86_400 * SECOND_MS, most: Number.POSITIVE_INFINITY },
] as const;

export function formatAgo(time: number | null, now: number): string {
  if (time === null) return "never";
  const age = Math.max(0, now - time);
  if (age < 4 * SECOND_MS) return "now"; // Servers are polled only every two or three seconds.
  const step = AGE_UNITS.find(({ most }) => age < most) ?? AGE_UNITS[3];
  return `${Math.floor(age / step.ms)} ${step.name} ago`;
}

/** Formats a time of day, and adds the date unless it is today. */
export function formatTime(time: number): string {
  const date = new Date(time);
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? clock.format(date) : `${day.format(date)}, ${clock.format(date)}`;
}

/** Formats a time of day with the browser's time zone, which applies to all times on the dashboard. */
export function formatZonedTime(time: number): string {
  return zoned.format(new Date(time));
}

export function formatSince(since: number | null, now: number): string {
  return since === null ? "" : `since ${formatTime(since)} (${formatAgo(since, now)})`;
}

export function formatLastSeen(lastSeen: number | null, now: number): string {
  return lastSeen === null
    ? "not seen since the dashboard's server started"
    : `last seen ${formatTime(lastSeen)} (${formatAgo(lastSeen, now)})`;
}

/** Converts the UTC timestamps in a server's message to local time. A timestamp inside a path is left unchanged. */
export function withLocalTimes(text: string): string {
  return text.replace(/(?<= )\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z/g, (time) =>
    Number.isNaN(Date.parse(time)) ? time : formatFullTime(Date.parse(time)),
  );
}

export function abbreviateNames(servers: readonly { readonly name: string }[]): string {
  const names = servers.map(({ name }) => name);
  return names.length > 3 ? `${names[0]} and ${names.length - 1} others` : names.join(", ");
}

export function formatRejection({ refusal }: RolloutStatus): string {
  return refusal === null
    ? ""
    : `the check hook rejected ${shortImage(refusal.image)} on ${abbreviateNames(refusal.servers)}`;
}

export function formatFullTime(time: number | null): string {
  return time === null ? "" : full.format(new Date(time));
}

export function formatSize(bytes: number | null | undefined): string {
  return bytes == null ? "" : formatBytes(bytes);
}

export function shortImage(image: string): string {
  return image.slice(0, 8);
}

export function pluralise(count: number, one: string, many = `${one}s`): string {
  return `${count.toLocaleString("en")} ${count === 1 ? one : many}`;
}

/** Explains why a server has not yet committed a version that it has fully downloaded. */
export function formatHoldReason(
  running: Pick<ActiveDownload, "isBeingChecked" | "waitsFor" | "step"> | null,
): string {
  if (running === null) return "";
  const { isBeingChecked, waitsFor, step } = running;
  if (waitsFor.length === 0) return isBeingChecked ? "the check hook is running" : "";
  const release = step === null ? "canary rollout" : `canary rollout, step ${step[0]} of ${step[1]}`;
  return `${release}: waiting for ${waitsFor.join(", ")}`;
}

export function formatPercent(fraction: number): string {
  return `${Math.floor(fraction * 100)}%`;
}

/**
 * The HTTP status for an invalid token. Opening another server's dashboard would not help, since all servers accept the
 * same tokens.
 */
export const HTTP_UNAUTHORISED = 401;

/** Formats the connection-lost banner. `status` is the HTTP status, or null if there was no response. */
export function formatConnectionLost(server: string, since: string, status: number | null): string {
  if (status === HTTP_UNAUTHORISED)
    return `Your token is no longer valid: ${server} has rejected it since ${since}. Reload the page and enter a valid token.`;
  return `${server} has not responded since ${since}${status === null ? "" : ` (HTTP status ${status})`}.`;
}

/** Makes bidirectional controls visible, because they would reorder the text that follows them. */
export function escapeBidiControls(text: string): string {
  return text.replace(
    /\p{Bidi_Control}/gu,
    (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
