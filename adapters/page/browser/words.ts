/** Formats times, sizes, image IDs and status messages for the dashboard. */
import { formatBytes } from "../../format-bytes.ts";
import type { Running } from "./answers.ts";
import type { Spread } from "./spread.ts";

const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });
const day = new Intl.DateTimeFormat(undefined, { day: "numeric", month: "short" });
const full = new Intl.DateTimeFormat(undefined, {
  dateStyle: "medium",
  timeStyle: "long", // Includes the time zone.
  hourCycle: "h23",
});
const zoned = new Intl.DateTimeFormat(undefined, { timeStyle: "long", hourCycle: "h23" });

const SECOND = 1_000;
const STEPS = [
  { name: "s", ms: SECOND, most: 60 * SECOND },
  { name: "min", ms: 60 * SECOND, most: 3_600 * SECOND },
  { name: "h", ms: 3_600 * SECOND, most: 48 * 3_600 * SECOND },
  { name: "days", ms: 86_400 * SECOND, most: Number.POSITIVE_INFINITY },
] as const;

export function ago(time: number | null, now: number): string {
  if (time === null) return "never";
  const age = Math.max(0, now - time);
  if (age < 4 * SECOND) return "now"; // Servers are polled only every two or three seconds.
  const step = STEPS.find(({ most }) => age < most) ?? STEPS[3];
  return `${Math.floor(age / step.ms)} ${step.name} ago`;
}

/** Formats a time of day, and adds the date unless it is today. */
export function timeOf(time: number): string {
  const date = new Date(time);
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? clock.format(date) : `${day.format(date)}, ${clock.format(date)}`;
}

/** Formats a time of day with the browser's time zone, which applies to all times on the dashboard. */
export function zonedTimeOf(time: number): string {
  return zoned.format(new Date(time));
}

export function sinceWords(since: number | null, now: number): string {
  return since === null ? "" : `since ${timeOf(since)} (${ago(since, now)})`;
}

export function heardWords(heard: number | null, now: number): string {
  return heard === null
    ? "not seen since the dashboard's server started"
    : `last seen ${timeOf(heard)} (${ago(heard, now)})`;
}

/** Converts the UTC timestamps in a server's message to local time. A timestamp inside a path is left unchanged. */
export function withLocalTimes(text: string): string {
  return text.replace(/(?<= )\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z/g, (time) =>
    Number.isNaN(Date.parse(time)) ? time : fullTimeOf(Date.parse(time)),
  );
}

export function fewNames(servers: readonly { readonly name: string }[]): string {
  const names = servers.map(({ name }) => name);
  return names.length > 3 ? `${names[0]} and ${names.length - 1} others` : names.join(", ");
}

export function refusalWords({ refusal }: Spread): string {
  return refusal === null
    ? ""
    : `the check hook rejected ${shortImage(refusal.image)} on ${fewNames(refusal.servers)}`;
}

export function fullTimeOf(time: number | null): string {
  return time === null ? "" : full.format(new Date(time));
}

export function sizeOf(bytes: number | null | undefined): string {
  return bytes == null ? "" : formatBytes(bytes);
}

export function shortImage(image: string): string {
  return image.slice(0, 8);
}

export function counted(count: number, one: string, many = `${one}s`): string {
  return `${count.toLocaleString("en")} ${count === 1 ? one : many}`;
}

/** Explains why a server has not yet committed a version that it has fully downloaded. */
export function holdWords(running: Pick<Running, "isBeingChecked" | "waitsFor" | "step"> | null): string {
  if (running === null) return "";
  const { isBeingChecked: isChecked, waitsFor, step } = running;
  if (waitsFor.length === 0) return isChecked ? "the check hook is running" : "";
  const release = step === null ? "canary rollout" : `canary rollout, step ${step[0]} of ${step[1]}`;
  return `${release}: waiting for ${waitsFor.join(", ")}`;
}

export function percent(share: number): string {
  return `${Math.floor(share * 100)}%`;
}

/** The HTTP status for an invalid token. Switching servers would not help, since they all share the same tokens. */
export const NO_TOKEN = 401;

/** Formats the connection-lost banner. `status` is the HTTP status, or null if there was no response. */
export function lostWords(server: string, since: string, status: number | null): string {
  if (status === NO_TOKEN)
    return `Your token is no longer valid: ${server} has rejected it since ${since}. Reload the page and enter a valid token.`;
  return `${server} has not responded since ${since}${status === null ? "" : ` (HTTP status ${status})`}.`;
}
