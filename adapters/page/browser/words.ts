/** How times, images and keys are written on the page. */
import { formatBytes } from "../../format-bytes.ts";
import type { Running } from "./answers.ts";
import type { Spread } from "./spread.ts";

const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });
const day = new Intl.DateTimeFormat(undefined, { day: "numeric", month: "short" });
const full = new Intl.DateTimeFormat(undefined, {
  dateStyle: "medium",
  timeStyle: "long", // with the time zone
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
  if (age < 4 * SECOND) return "now"; // a server is asked every two or three seconds
  const step = STEPS.find(({ most }) => age < most) ?? STEPS[3];
  return `${Math.floor(age / step.ms)} ${step.name} ago`;
}

/** The time of day, with the day when it is not today. */
export function timeOf(time: number): string {
  const date = new Date(time);
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? clock.format(date) : `${day.format(date)}, ${clock.format(date)}`;
}

/** The time of day with the browser's time zone, in which all times of the page are. */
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

/** Servers write times in UTC. A time that is part of a path stays. */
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

/** Why a server does not show a version that it has. */
export function holdWords(running: Pick<Running, "isChecked" | "waitsFor" | "step"> | null): string {
  if (running === null) return "";
  const { isChecked, waitsFor, step } = running;
  if (waitsFor.length === 0) return isChecked ? "the check hook is running" : "";
  const release = step === null ? "canary rollout" : `canary rollout, step ${step[0]} of ${step[1]}`;
  return `${release}: waiting for ${waitsFor.join(", ")}`;
}

export function percent(share: number): string {
  return `${Math.floor(share * 100)}%`;
}

/** The HTTP status for a token that opens nothing. Other servers have the same tokens. */
export const NO_TOKEN = 401;

/** @param status  of HTTP; null where nothing has answered */
export function lostWords(server: string, since: string, status: number | null): string {
  if (status === NO_TOKEN)
    return `Your token is no longer valid: ${server} has rejected it since ${since}. Reload the page and enter a valid token.`;
  return `${server} has not responded since ${since}${status === null ? "" : ` (HTTP status ${status})`}.`;
}
