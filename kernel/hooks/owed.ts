/** What hooks are owed to the versions at a path, what a check has refused, and what both have said. */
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

/** What is written before a version can be seen; null: nothing. Of a commit that fails the version before stays, with its hook. */
export function markFor(node: NodeState, { path, promised }: Download): HookMark | null {
  const before = node.hooks.marks.get(path) ?? NO_MARK;
  const { committed } = getEntry(node.catalog, path);
  const { timestamp, image } = promised;
  const stays = before.owed.filter((each) => isSame(committed, each));
  const isNew = committed?.image !== image; // a damaged or missing image comes back as what it was
  const isOwing = isNew && hooksAt(node, path).after !== null;
  // A version whose command has not begun is skipped, so the next command is told its changes too.
  const skipped = stays.find((each) => !hasBegun(node, path, each));
  // A version that comes back is compared with the skipped one, which readers have seen: its own list would be empty.
  const old = skipped === undefined || skipped.old === image ? (committed?.image ?? null) : skipped.old;
  const owed = isOwing ? [...stays, { timestamp, image, old }] : stays;
  // What was refused is newer where an older version comes after all, and stays refused.
  const isOlder = before.refused !== null && compareVersions(promised, before.refused) < 0;
  const refused = isOlder ? before.refused : null;
  const mark = { owed, refused, failed: isNew ? null : before.failed };
  return saysNothing(mark) && saysNothing(before) ? null : mark;
}

function hasBegun({ hooks }: NodeState, path: VPath, owed: Rank): boolean {
  const running = hooks.running.get(path);
  return running?.due.kind === "after" && running.op !== null && isSame(running.due, owed);
}

export function hasHooks(node: NodeState, key: string): boolean {
  const settings = settingsOf(node.config.settings, key);
  return HOOK_EVENTS.some((event) => settings[event] !== null);
}

/** Of a directory whose hooks the operator has taken away nothing is read, and nothing waits for it. */
export function areMarksKnown(node: NodeState, path: VPath): boolean {
  return !hasHooks(node, keyOf(path)) || node.hooks.keys.get(keyOf(path)) === "known";
}

/** Whether a complete tree waits for a check, or for other servers. An image that is at its path already has passed it. */
export function isChecked(node: NodeState, { path, promised }: Download): boolean {
  const { committed } = getEntry(node.catalog, path);
  if (committed?.image === promised.image) return false;
  // The mark of this version replaces the one that a start has not read yet.
  if (!areMarksKnown(node, path)) return true;
  return hooksAt(node, path).check !== null || canaryOf(node, path, promised) !== null;
}

/** A complete tree waits for its check. */
export function checkDue({ hooks }: NodeState, { path, promised }: Download): void {
  hooks.due.push({ kind: "check", path, stage: promised.stage });
}

/** A version is visible now. Called before the catalog knows it. */
export function afterDue(node: NodeState, download: Download): void {
  const { hooks } = node;
  const { path, promised } = download;
  const mark = markFor(node, download);
  if (mark === null) return;
  remember(node, path, mark);
  // The turn of a replaced version is over: if that comes back, it has replaced another one.
  for (const each of hooks.due.splice(0))
    if (each.kind !== "after" || each.path !== path || each.image === promised.image) hooks.due.push(each);
  const owed = mark.owed.find((each) => isSame(promised, each));
  if (owed !== undefined) hooks.due.push({ kind: "after", path, ...owed });
}

/** @param about  `stage`: of the download that its check has refused; null after the other hook */
export function putMark(
  node: NodeState,
  about: Omit<Extract<Waiting, { kind: "hook_marked" }>, "kind">,
  mark: HookMark,
  { root }: DirectoryConfig,
): void {
  const place = { path: about.path, root };
  // A commit that has begun writes its mark first: this one takes its place, and must not lose what the next version is owed.
  const download = node.downloads.running.get(about.path);
  const next = download === undefined || commitOf(download) === null ? null : markFor(node, download);
  const written = { ...mark, owed: next?.owed ?? mark.owed };
  disk(node, { kind: "hook_marked", ...about }, { kind: "put_mark", place, mark: written });
}

/** Signed again, a version has the command run once more that had failed for it: its cause may be mended. */
export function afterAgain(node: NodeState, path: VPath, { timestamp, image }: Rank): void {
  const mark = node.hooks.marks.get(path) ?? NO_MARK;
  const { failed } = mark;
  const directory = directoryAt(node.config, path);
  if (failed?.image !== image || failed.timestamp >= timestamp || directory === undefined) return;
  if (hooksAt(node, path).after === null) return;
  const owed = { timestamp, image, old: null };
  const next = { ...mark, owed: [...mark.owed, owed], failed: null };
  remember(node, path, next);
  putMark(node, { path, image, stage: null }, next, directory);
  node.hooks.due.push({ kind: "after", path, ...owed });
}

export function remember({ hooks }: NodeState, path: VPath, mark: HookMark): void {
  if (saysNothing(mark)) hooks.marks.delete(path);
  else hooks.marks.set(path, mark);
}

/** Whether a hook of the image at a path has not ended, as far as a start knows by now. No client and no server hears of it before. */
export function isOwing(node: NodeState, path: VPath, image: ImageId): boolean {
  const { hooks } = node;
  if (hooksAt(node, path).after !== null && !areMarksKnown(node, path)) return true;
  return hooks.marks.get(path)?.owed.some((each) => each.image === image) === true;
}

/** Whether the check of this server has refused this version. With a newer signature it is another one. */
export function isRefused({ hooks }: NodeState, path: VPath, { image, timestamp }: Rank): boolean {
  const refused = hooks.marks.get(path)?.refused ?? null;
  return refused !== null && refused.image === image && timestamp <= refused.timestamp;
}

/** Whether the `after` hook of the version that is here has failed, also before a restart. */
export function hasFailed({ hooks }: NodeState, path: VPath, { image }: Rank): boolean {
  return hooks.marks.get(path)?.failed?.image === image;
}

/** A version that takes the place of a bad one at once does not hide what has been said of that: clients may still wait for it. */
const REPORTS_MAX = 3;

export function keepReport(
  { hooks }: NodeState,
  path: VPath,
  { timestamp, image }: Rank,
  report: HookReport,
  trouble: string | null = null,
): void {
  const others = (hooks.reports.get(path) ?? []).filter((each) => each.image !== image);
  hooks.reports.set(path, [{ timestamp, image, report, trouble }, ...others].slice(0, REPORTS_MAX));
}

/** Null: no hook of this server has seen the image. */
export function reportOf({ hooks }: NodeState, path: VPath, image: ImageId): HookReport | null {
  return hooks.reports.get(path)?.find((each) => each.image === image)?.report ?? null;
}

/** An image was removed: no client waits for it any more. What was refused there is still known. */
export function forgetReport(
  { hooks }: NodeState,
  { path, version }: { readonly path: VPath; readonly version: Rank },
): void {
  const others = (hooks.reports.get(path) ?? []).filter(({ image }) => image !== version.image);
  if (others.length === 0) hooks.reports.delete(path);
  else hooks.reports.set(path, others);
}

/** A download has ended without its image: a check that still runs is of no use. Called before its tree is deleted. */
export function endCheck(node: NodeState, download: Download): void {
  const running = node.hooks.running.get(download.path);
  if (running?.due.kind !== "check" || running.op === null) return;
  node.out.push({ kind: "end_hook", op: running.op });
  findWritten(node, download, null);
}

/** A check has ended, however it did: what has it written into the tree? */
export function findWritten(node: NodeState, download: Download, end: HookEnd | null): void {
  if (download.phase.kind !== "held") return;
  const { since } = download.phase;
  const { image, stage } = download.promised;
  const request = { kind: "find_written", place: placeOf(download), image, stage, since } as const;
  disk(node, { kind: "hook_written", download, since, end }, request);
}

/** What a server gives up a version with that its check keeps out. */
export function refusalOf({ phase }: Download): string {
  return phase.kind === "held" && phase.isTouched ? CHECK_CHANGED : CHECK_REFUSED;
}

/** A directory is not served any more. What is owed stays on its disk for the next server of it. */
export function forgetHooks({ hooks, out }: NodeState, key: string): void {
  const isOfKey = (path: VPath): boolean => keyOf(path) === key;
  for (const running of hooks.running.values()) {
    if (!isOfKey(running.due.path)) continue;
    running.isForgotten = true;
    if (running.op !== null) out.push({ kind: "end_hook", op: running.op });
  }
  for (const each of hooks.due.splice(0)) if (!isOfKey(each.path)) hooks.due.push(each);
  for (const paths of [hooks.marks, hooks.reports])
    for (const path of paths.keys()) if (isOfKey(path)) paths.delete(path);
  hooks.keys.delete(key);
}

/** Signed again, a version has a later time. */
export function isSame(version: Rank | null, owed: Rank): boolean {
  return version !== null && version.image === owed.image && compareVersions(version, owed) >= 0;
}
