/**
 * The documented rules of `auto-clean`: which paths it must keep, which it must remove, and when it pauses.
 *
 * A path's age counts from the first signature of its image that the server knows. A server forgets that signature with
 * the image, so the model knows the age as an interval. The keep list is matched as plain text, not parsed.
 */
import type { AutoCleanRules } from "../scenarios/script/retention-rules.ts";
import { MILLISECOND, SECOND } from "../world/hosts/timeline.ts";
import type { Version } from "./facts.ts";
import type { HostState, Model } from "./model.ts";
import { baseOf, layoutOf, serves } from "./configuration.ts";

/** A host's monotonic clock may run fast, so its timers may fire after this share of their duration. */
export const FAST_CLOCK_SHARE = 0.9;
const DELISTED_GRACE_MICROS = FAST_CLOCK_SHARE * 120 * SECOND;
const CLOCK_PAUSE_MICROS = FAST_CLOCK_SHARE * 600 * SECOND;
/** The same periods on a slow clock, with the two retention passes that notice their start and their end. */
const DELISTED_GRACE_MAX_MICROS = (140 * SECOND) / FAST_CLOCK_SHARE;
export const CLOCK_PAUSE_MAX_MICROS = (620 * SECOND) / FAST_CLOCK_SHARE;
const CLOCK_STEP_MAX_MS = 60_000;
export const CLOCK_TOLERANCE_MS = 1_000;
const DOWNTIME_MAX_MS = 30 * 86_400_000;

/** A path with the earliest and the latest timestamp from which a server may count its age. */
export type AgedPath = { readonly path: string; readonly earliest: number; readonly latest: number };

export function ageOf(model: Model, host: string, path: string, { image, timestamp }: Version): AgedPath {
  const known = model.replica(host, path).admitted.filter((each) => each.image === image);
  return { path, earliest: Math.min(timestamp, ...known.map((each) => each.timestamp)), latest: timestamp };
}

export function siblingsOf(model: Model, path: string): readonly string[] {
  return [...model.signatures.keys()].filter((other) => other !== path && baseOf(other) === baseOf(path));
}

/** Returns the other paths that count towards the limits. A path that is known to be deleted displaces only its like. */
export function heldSiblingsOf(model: Model, host: string, path: string): readonly AgedPath[] {
  const hasFiles = model.replica(host, path).tree.kind === "image";
  return siblingsOf(model, path).flatMap((other) => {
    const { tree, version, isDamageKnown } = model.replica(host, other);
    const held = version ?? model.env.records(host, other).committed;
    return held === null || (hasFiles && tree.kind !== "image" && isDamageKnown)
      ? []
      : ageOf(model, host, other, held);
  });
}

/** Returns true if the limits keep `own` at the wall clock reading `wall`. Listed paths count towards the minimum. */
export function mustKeep(
  state: HostState,
  rules: AutoCleanRules,
  own: AgedPath,
  siblings: readonly AgedPath[],
  wall: number,
): boolean {
  const isNewer = ({ path, latest }: AgedPath): boolean =>
    latest > own.earliest || (latest === own.earliest && path < own.path);
  if (siblings.filter((each) => isNewer(each) || wasEverListed(state, each.path)).length < rules.min)
    return true;
  return own.earliest >= wall - rules.recent / MILLISECOND && siblings.filter(isNewer).length < rules.max;
}

function mustRemove(
  rules: AutoCleanRules,
  own: AgedPath,
  siblings: readonly AgedPath[],
  wall: number,
): boolean {
  const newer = siblings.filter(({ earliest }) => earliest > own.latest).length;
  return newer >= rules.min && (newer >= rules.max || own.latest < wall - rules.recent / MILLISECOND);
}

/** Returns true if the limits require a server to remove its version of a path, unless a keep list or a pause prevents that. */
export function isSelectedForCleanup(model: Model, host: string, path: string): boolean {
  const config = model.config(host);
  const { version, download } = model.replica(host, path);
  if (config.clean === null || version === null || download !== null || !serves(config, path)) return false;
  const siblings = heldSiblingsOf(model, host, path).filter((each) => {
    const sibling = model.replica(host, each.path);
    return sibling.version !== null && !sibling.isDamageKnown;
  });
  return mustRemove(config.clean, ageOf(model, host, path, version), siblings, model.env.wall(host));
}

function names(text: string | null, path: string): boolean {
  const name = path.split("/").slice(2).join("/");
  const parts = (text ?? "").replace(/\p{Cc}\[[0-9;]*m/gu, " ").split(name);
  return parts.some((after, at) => at > 0 && !/[\w.-]$/.test(parts[at - 1] ?? "") && !/^[\w.-]/.test(after));
}

export function isListed({ keepLists }: HostState, path: string): boolean {
  return names(keepLists.at(-1)?.text ?? null, path);
}

export function wasEverListed({ keepLists, recovery }: HostState, path: string): boolean {
  return keepLists.some(({ text }) => names(text, path)) || recovery?.protectedPaths.includes(path) === true;
}

function isBlank(text: string | null): boolean {
  return (text ?? "").replaceAll(/#.*/g, "").trim() === "";
}

/** Returns the keep lists of the running process, since a reload last changed the directory or its list file. */
function currentListsOf({ configs, keepLists, startedAt, recovery }: HostState): HostState["keepLists"] {
  const layouts = configs.map(({ config }) => `${layoutOf(config)} ${config.clean?.list}`);
  const changedAt = configs.findLast((_, at) => layouts[at] !== layouts.at(-1))?.until ?? -1;
  const own = keepLists.filter(({ at }) => at >= Math.max(startedAt, changedAt));
  if (changedAt >= 0 || recovery === null) return own;
  // A saved path is exact, whereas a line with "=" may name the path after it.
  const saved = recovery.protectedPaths.filter((path) => !path.includes("="));
  return [{ at: startedAt, text: [...saved, recovery.hadKeepList ? "none" : ""].join("\n") }, ...own];
}

/** Returns why the keep list forbids the removal of a path that has existed since `since`, or null. */
export function findListProtection(
  state: HostState,
  path: string,
  since: number,
  now: number,
): string | null {
  const [lists, text] = [currentListsOf(state), state.keepLists.at(-1)?.text ?? null];
  if (text === null) return "its keep list is unreadable";
  if (names(text, path)) return "its keep list names it";
  if (/^\/srv(\/site)?$/m.test(text)) return "its keep list has an invalid line";
  if (isBlank(text) && lists.some((list) => !isBlank(list.text))) return "its keep list was emptied";
  const delisted = lists.findLast(({ at }, nth) => at > since && names(lists[nth - 1]?.text ?? null, path));
  if (delisted === undefined) return null;
  if (now - delisted.at < DELISTED_GRACE_MICROS) return "its keep list named it less than two minutes ago";
  const lastLine = /[^\r\n]*$/.exec(text)?.[0] ?? "";
  const isCut = lastLine !== "" && path.split("/").slice(2).join("/").startsWith(lastLine);
  return isCut && delisted.text === text ? "its keep list is truncated" : null;
}

/** Returns why a server must distrust its wall clock, or null. */
export function findClockDoubt(
  { clockSteps, recovery }: HostState,
  wall: number,
  now: number,
): string | null {
  if (recovery === null) return "it has not recovered its database";
  const steps = clockSteps.filter(({ at }) => at > recovery.at);
  const isLarge = (ms: number): boolean => Math.abs(ms) > CLOCK_STEP_MAX_MS + CLOCK_TOLERANCE_MS;
  const last = steps.at(-1);
  if (last !== undefined) {
    // The server sees only the sum of the steps since it last looked at its clock.
    const sums = steps.map((_, from) => steps.slice(from).reduce((sum, { ms }) => sum + ms, 0));
    return sums.every(isLarge) && now - last.at < CLOCK_PAUSE_MICROS ? "its clock was just stepped" : null;
  }
  const ranUntil = recovery.ranUntil ?? recovery.wall;
  if (now - recovery.at >= CLOCK_PAUSE_MICROS) return null;
  if (wall < ranUntil && isLarge(ranUntil - recovery.wall)) return "its clock is behind its last run";
  return recovery.wall - ranUntil > DOWNTIME_MAX_MS + CLOCK_TOLERANCE_MS
    ? "its last run was over a month ago"
    : null;
}

/** Returns true if a clock may have paused auto-clean and expiry. */
export function isClockPaused(model: Model, host: string): boolean {
  const { clockSteps, recovery } = model.host(host);
  if (recovery === null) return true;
  const pausedSince = model.env.now() - CLOCK_PAUSE_MAX_MICROS;
  // The server sees only the sum of the steps since it last looked at its clock.
  const stepped = clockSteps
    .filter(({ at }) => at >= Math.max(pausedSince, model.host(host).startedAt))
    .reduce((sum, { ms }) => sum + Math.abs(ms), 0);
  const ranUntil = recovery.ranUntil ?? recovery.wall;
  const isLarge = (ms: number): boolean => ms > CLOCK_STEP_MAX_MS - CLOCK_TOLERANCE_MS;
  const isDowntimeDoubtful =
    recovery.hadDiskError || recovery.wall - ranUntil > DOWNTIME_MAX_MS - CLOCK_TOLERANCE_MS;
  return (
    model.excuse(
      "clock_changed",
      isLarge(stepped) || (isLarge(ranUntil - recovery.wall) && model.env.wall(host) < ranUntil),
    ) || model.excuse("unknown_downtime", isDowntimeDoubtful && recovery.at >= pausedSince)
  );
}

/** Returns true if the keep list may protect a path from auto-clean and expiry, or may have paused both. */
export function mayKeepListProtect(model: Model, host: string, path: string): boolean {
  const state = model.host(host);
  const { keepLists, recovery } = state;
  if (model.config(host).clean?.list !== true) return false;
  const { at = 0, text = null } = keepLists.at(-1) ?? {};
  const isUsable =
    text === ""
      ? recovery?.hadKeepList === false && keepLists.every((each) => each.text === "")
      : /^(\w[\w./-]*\n)+$/.test(text ?? "");
  const isChanged = model.env.now() - Math.max(at, recovery?.at ?? 0) < DELISTED_GRACE_MAX_MICROS;
  return (
    isListed(state, path) ||
    model.excuse("keep_list_unusable", !isUsable) ||
    model.excuse("recently_delisted", isChanged && wasEverListed(state, path))
  );
}
