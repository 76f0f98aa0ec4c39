/**
 * Tracks the hook state of each path: pending `after` hooks, the version that `check` rejected, and recent hook
 * results.
 *
 * The hook state is persisted in `NAME.hook` before a version becomes visible, so that a restart reruns interrupted
 * hooks but not finished ones.
 */
import { canaryOf } from "../canary/plans.ts";
import { getEntry } from "../catalog/catalog.ts";
import { compareVersions, type Rank } from "../catalog/version.ts";
import { type DirectoryConfig, type DirectorySettings, directoryAt, settingsOf } from "../config.ts";
import { commitOf, type Download, placeOf } from "../fetch/state.ts";
import { HOOK_EVENTS } from "../hook-events.ts";
import { type ImageId, keyOf, type VPath } from "../ids.ts";
import { type NodeState, type Waiting, disk } from "../node/state.ts";
import { type HookMark, NO_MARK, saysNothing } from "../wire/hook-file.ts";
import { CHECK_CHANGED, CHECK_REFUSED, type HookEnd, type HookReport } from "../hook-report.ts";

export function hooksAt({ config }: Pick<NodeState, "config">, path: VPath): DirectorySettings {
  return settingsOf(config.settings, keyOf(path));
}

/**
 * Returns the hook state to persist before a commit, or null if none. It keeps the live version's pending hook, in case
 * the commit fails.
 */
export function markFor(node: NodeState, { path, pending: promised }: Download): HookMark | null {
  const before = node.hooks.persisted.get(path) ?? NO_MARK;
  const { committed } = getEntry(node.catalog, path);
  const { timestamp, image } = promised;
  const stays = before.owed.filter((each) => isSame(committed, each));
  const isNew = committed?.image !== image; // a repair of the same image does not rerun the hook
  const isOwing = isNew && hooksAt(node, path).after !== null;
  // A version whose hook has not started is skipped, so the next hook's list of changed files must include its changes
  // too.
  const skipped = stays.find((each) => !hasBegun(node, path, each));
  // On a rollback, diff against the skipped version, which applications have seen. Otherwise the list of changes would
  // be empty.
  const old = skipped === undefined || skipped.old === image ? (committed?.image ?? null) : skipped.old;
  const owed = isOwing ? [...stays, { timestamp, image, old }] : stays;
  // Keep the rejection on record if the incoming version is older than the rejected one.
  const isOlder = before.refused !== null && compareVersions(promised, before.refused) < 0;
  const refused = isOlder ? before.refused : null;
  const mark = { owed, refused, failed: isNew ? null : before.failed };
  return saysNothing(mark) && saysNothing(before) ? null : mark;
}

function hasBegun({ hooks }: NodeState, path: VPath, owed: Rank): boolean {
  const running = hooks.running.get(path);
  return running?.job.kind === "after" && running.op !== null && isSame(running.job, owed);
}

export function hasHooks(node: NodeState, key: string): boolean {
  const settings = settingsOf(node.config.settings, key);
  return HOOK_EVENTS.some((event) => settings[event] !== null);
}

/**
 * Returns true if the path's hook state has been read from the disk, or is not needed because the directory has no
 * hooks.
 */
export function areMarksKnown(node: NodeState, path: VPath): boolean {
  return !hasHooks(node, keyOf(path)) || node.hooks.loadStatus.get(keyOf(path)) === "known";
}

/**
 * Returns true if a complete tree must wait for a `check` hook or a canary step. An image that is already live is
 * exempt.
 */
export function isChecked(node: NodeState, { path, pending: promised }: Download): boolean {
  const { committed } = getEntry(node.catalog, path);
  if (committed?.image === promised.image) return false;
  // Wait until the stored hook state has been read, because this version's commit would overwrite it.
  if (!areMarksKnown(node, path)) return true;
  return hooksAt(node, path).check !== null || canaryOf(node, path, promised) !== null;
}

/** Queues the `check` hook for a download whose tree is complete. */
export function checkDue({ hooks }: NodeState, { path, pending: promised }: Download): void {
  hooks.queue.push({ kind: "check", path, stage: promised.stage });
}

/** Queues the `after` hook for a newly committed version. Must be called before the catalog is updated. */
export function afterDue(node: NodeState, download: Download): void {
  const { hooks } = node;
  const { path, pending: promised } = download;
  const mark = markFor(node, download);
  if (mark === null) return;
  remember(node, path, mark);
  // Drop the queued hooks of replaced versions. If one is restored later, its hook needs a different previous version.
  for (const each of hooks.queue.splice(0))
    if (each.kind !== "after" || each.path !== path || each.image === promised.image) hooks.queue.push(each);
  const owed = mark.owed.find((each) => isSame(promised, each));
  if (owed !== undefined) hooks.queue.push({ kind: "after", path, ...owed });
}

/** Persists a path's hook state. `about.stage` names the download that `check` rejected, and is null for `after`. */
export function putMark(
  node: NodeState,
  about: Omit<Extract<Waiting, { kind: "hook_marked" }>, "kind">,
  mark: HookMark,
  { root }: DirectoryConfig,
): void {
  const place = { path: about.path, root };
  // A running commit has already issued its own hook state. This write replaces it, so it must keep the new version's
  // pending hook.
  const download = node.downloads.running.get(about.path);
  const next = download === undefined || commitOf(download) === null ? null : markFor(node, download);
  const written = { ...mark, owed: next?.owed ?? mark.owed };
  disk(node, { kind: "hook_marked", ...about }, { kind: "put_mark", place, mark: written });
}

/** Reruns a failed `after` hook when its version is re-signed, since the cause may have been fixed. */
export function afterAgain(node: NodeState, path: VPath, { timestamp, image }: Rank): void {
  const mark = node.hooks.persisted.get(path) ?? NO_MARK;
  const { failed } = mark;
  const directory = directoryAt(node.config, path);
  if (failed?.image !== image || failed.timestamp >= timestamp || directory === undefined) return;
  if (hooksAt(node, path).after === null) return;
  const owed = { timestamp, image, old: null };
  const next = { ...mark, owed: [...mark.owed, owed], failed: null };
  remember(node, path, next);
  putMark(node, { path, image, stage: null }, next, directory);
  node.hooks.queue.push({ kind: "after", path, ...owed });
}

export function remember({ hooks }: NodeState, path: VPath, mark: HookMark): void {
  if (saysNothing(mark)) hooks.persisted.delete(path);
  else hooks.persisted.set(path, mark);
}

/**
 * Returns true if the image's `after` hook is, or may be, still pending. Until it finishes, the image is not reported
 * as complete.
 */
export function isOwing(node: NodeState, path: VPath, image: ImageId): boolean {
  const { hooks } = node;
  if (hooksAt(node, path).after !== null && !areMarksKnown(node, path)) return true;
  return hooks.persisted.get(path)?.owed.some((each) => each.image === image) === true;
}

/** Returns true if this server's `check` hook rejected the version. A newer signature makes it a different version. */
export function isRefused({ hooks }: NodeState, path: VPath, { image, timestamp }: Rank): boolean {
  const refused = hooks.persisted.get(path)?.refused ?? null;
  return refused !== null && refused.image === image && timestamp <= refused.timestamp;
}

/** Returns true if the `after` hook failed for this version, including before a restart. */
export function hasFailed({ hooks }: NodeState, path: VPath, { image }: Rank): boolean {
  return hooks.persisted.get(path)?.failed?.image === image;
}

/**
 * Number of hook reports kept per path. Clients may still be waiting for the result of a version that was quickly
 * replaced.
 */
const REPORTS_MAX = 3;

export function keepReport(
  { hooks }: NodeState,
  path: VPath,
  { timestamp, image }: Rank,
  report: HookReport,
  trouble: string | null = null,
): void {
  const others = (hooks.reports.get(path) ?? []).filter((each) => each.image !== image);
  hooks.reports.set(path, [{ timestamp, image, report, rejectionReason: trouble }, ...others].slice(0, REPORTS_MAX));
}

/** Returns the hook results for an image, or null if no hook on this server has run for it. */
export function reportOf({ hooks }: NodeState, path: VPath, image: ImageId): HookReport | null {
  return hooks.reports.get(path)?.find((each) => each.image === image)?.report ?? null;
}

/** Discards the hook report of a removed image, since no client waits for it. Reports of rejected versions are kept. */
export function forgetReport(
  { hooks }: NodeState,
  { path, version }: { readonly path: VPath; readonly version: Rank },
): void {
  const others = (hooks.reports.get(path) ?? []).filter(({ image }) => image !== version.image);
  if (others.length === 0) hooks.reports.delete(path);
  else hooks.reports.set(path, others);
}

/**
 * Kills the running `check` hook of a download that ended without a commit. Must be called before its tree is deleted.
 */
export function endCheck(node: NodeState, download: Download): void {
  const running = node.hooks.running.get(download.path);
  if (running?.job.kind !== "check" || running.op === null) return;
  node.effects.push({ kind: "end_hook", op: running.op });
  findWritten(node, download, null);
}

/** Starts a scan for files that the `check` hook modified. Called however the hook ended. */
export function findWritten(node: NodeState, download: Download, end: HookEnd | null): void {
  if (download.phase.kind !== "held") return;
  const { since } = download.phase;
  const { image, stage } = download.pending;
  const request = { kind: "find_written", place: placeOf(download), image, stage, since } as const;
  disk(node, { kind: "hook_written", download, since, end }, request);
}

/** Returns the reason code for aborting a download that the `check` hook rejected or modified. */
export function refusalOf({ phase }: Download): string {
  return phase.kind === "held" && phase.isTouched ? CHECK_CHANGED : CHECK_REFUSED;
}

/**
 * Cancels the hooks of a directory that is no longer served. Pending hooks stay on the disk, and run when it is served
 * again.
 */
export function forgetHooks({ hooks, effects: out }: NodeState, key: string): void {
  const isOfKey = (path: VPath): boolean => keyOf(path) === key;
  for (const running of hooks.running.values()) {
    if (!isOfKey(running.job.path)) continue;
    running.isCancelled = true;
    if (running.op !== null) out.push({ kind: "end_hook", op: running.op });
  }
  for (const each of hooks.queue.splice(0)) if (!isOfKey(each.path)) hooks.queue.push(each);
  for (const paths of [hooks.persisted, hooks.reports])
    for (const path of paths.keys()) if (isOfKey(path)) paths.delete(path);
  hooks.loadStatus.delete(key);
}

/** Returns true if `version` is the given version, or the same image re-signed with a later timestamp. */
export function isSame(version: Rank | null, owed: Rank): boolean {
  return version !== null && version.image === owed.image && compareVersions(version, owed) >= 0;
}
