/**
 * Startup recovery: loads the state saved by the previous process, builds the catalog from the directory scans, and
 * resumes interrupted downloads and removals.
 */
import {
  type Promised,
  abortPromise,
  getEntry,
  putCommitted,
  putPromise,
  putSince,
  roomFor,
} from "../catalog/catalog.ts";
import { beginCanary, planOf } from "../canary/plans.ts";
import type { DirectoryConfig } from "../config.ts";
import { type VPath, keyOf, levelOf, nameOf } from "../ids.ts";
import { next } from "../prng.ts";
import { removeOn } from "../retention/retention.ts";
import { isListed, namesKnown } from "../retention/state.ts";
import { rfc3339 } from "../rfc3339.ts";
import { lastRunKnown } from "../retention/clock.ts";
import { isPast, isRemoved } from "../catalog/offer.ts";
import { putRare, rareAt } from "../catalog/rare.ts";
import { scrubAtOnce, scrubUnidentified } from "../scrub/state.ts";
import { imageFolders, imageName } from "../storage/names.ts";
import type { DiskRequest, DiskResult, FoundImage } from "../storage/request.ts";
import { compareVersions, type Rank, stateOf, versionOf } from "../catalog/version.ts";
import { cleanUp } from "../chores/cleaning.ts";
import { transferRead } from "../chores/transfer.ts";
import { startFetch } from "../downloads/downloads.ts";
import { forgetMissing } from "../node/facts.ts";
import { tellFound } from "./scans.ts";
import type { Failure } from "./state.ts";
import { aboutImages, tellStart } from "../problems/texts.ts";
import { scheduleRevert } from "../publish/record-revert.ts";
import { tellAborted } from "../receipts/receipts.ts";
import { type NodeState, type Waiting, disk, enter, trace } from "../node/state.ts";
import { problem } from "../problems/state.ts";

export function recovered(node: NodeState, result: DiskResult): void {
  if (node.runtime.phase !== "starting") return; // the server is shutting down
  if (!result.ok || result.value.kind !== "recovered") return startFailed(node, failureOf(result));
  const { transfer, wasClean, ranUntil, listed, problems, complete, checks = [] } = result.value;
  transferRead(node.gc, transfer);
  if (!wasClean) scrubAtOnce(node.scrub, node.now.mono);
  for (const key of listed) namesKnown(node.retention, key);
  const clock = lastRunKnown(node.retention.clock, ranUntil, node.now);
  if (clock !== null) problem(node, "clock", clock);
  tellFound(node, { found: [], kept: [], problems, unread: [], complete, checks });
  node.directories.wasClean = wasClean;
}

export function failureOf(result: DiskResult): Failure {
  return result.ok ? { code: "unexpected", detail: "" } : { code: result.code, detail: result.detail };
}

export function startFailed(node: NodeState, why: Failure): void {
  enter(node.runtime, "failed");
  trace(node, "start_failed", why);
  node.effects.push({ kind: "failed", ...why });
}

export function takeAll(node: NodeState, all: readonly FoundImage[]): void {
  // Deduplicate by path. Two pending uploads at one path would share a stage and receive each other's responses.
  const found = [...new Map(all.map((each) => [each.path, each])).values()];
  for (const each of found) takeFound(node, each);
  scrubUnidentified(node.scrub, othersOf(node, found));
  const counts = new Map<string, { images: number; gone: number }>();
  for (const { path, committed } of found) {
    if (committed === null) continue;
    const key = keyOf(path);
    const { images, gone } = counts.get(key) ?? { images: 0, gone: 0 };
    counts.set(key, { images: images + 1, gone: gone + (rareAt(node.catalog.sparse, path).isMissing ? 1 : 0) });
  }
  for (const { key, root } of node.config.directories) {
    const { images, gone } = counts.get(key) ?? { images: 0, gone: 0 };
    if (gone === 0) continue;
    const remedy =
      gone === images
        ? "; if the file system is not mounted, stop the server, mount it and start the server again"
        : "";
    const what = `${gone} of ${images} paths are missing from ${root}: the server downloads them again from its peers${remedy}`;
    problem(node, aboutImages(key), what);
  }
}

/**
 * Returns the paths whose trees may not match their state files, newest first, since a restored backup lacks the newest
 * images.
 */
function othersOf(node: NodeState, found: readonly FoundImage[]): readonly VPath[] {
  const timeOf = (path: VPath): number => getEntry(node.catalog, path).committed?.timestamp ?? 0;
  const others = found.filter(({ path, isOther }) => isOther && directoryOf(node, path) !== undefined);
  return others.map(({ path }) => path).toSorted((a, b) => timeOf(b) - timeOf(a));
}

/** Returns the configured directory whose key and depth match the path. */
function directoryOf(node: NodeState, path: VPath): DirectoryConfig | undefined {
  return node.config.directories.find(
    ({ key, numLevels }) => key === keyOf(path) && numLevels === levelOf(path),
  );
}

function takeFound(node: NodeState, found: FoundImage): void {
  const directory = directoryOf(node, found.path);
  if (directory === undefined) return;
  if (found.floor !== null) {
    const { timestamp, image } = found.floor;
    putRare(node.catalog.sparse, found.path, { floor: { timestamp, image } });
  }
  readPublished(node, found);
  if (found.committed === null && found.promised === null) return;
  const states = [found.committed, found.promised?.state ?? null];
  const counts = states.map((state) => (state === null ? null : versionOf(state))?.signatures.length ?? 0);
  const room = roomFor(node.catalog, found.path, Math.max(...counts), 0);
  if (!room.ok) {
    const what = `${found.path}: ${room.code} (${room.detail})`;
    return tellStart(node, found.path, what);
  }
  const committed = found.committed === null ? null : versionOf(found.committed);
  if (found.committed !== null && committed !== null) {
    putCommitted(node.catalog, found.path, committed);
    if (found.canary !== undefined) beginCanary(node, found.path, committed, found.canary);
    for (const { timestamp } of found.committed.signatures) putSince(node.catalog, found.path, timestamp);
    if (
      found.floor?.removing === true &&
      found.promised === null &&
      compareVersions(committed, found.floor) <= 0
    )
      return removeOn(node, { path: found.path, directory, version: committed });
    if (
      isRemoved(rareAt(node.catalog.sparse, found.path), committed, () => isListed(node.retention, found.path))
    ) {
      const isSame = found.floor !== null && compareVersions(committed, found.floor) === 0;
      const which = isSame ? "a removed version" : "a version older than the removed one";
      const what = `${found.path}: ${which} has reappeared on the disk: deploy it again to keep it, or delete it`;
      const base = { root: directory.root, names: imageFolders(found.path) };
      tellStart(node, found.path, what, {
        kind: "removed",
        directory: base,
        name: imageName(nameOf(found.path)),
      });
    }
  }
  if (committed !== null && found.missing) {
    putRare(node.catalog.sparse, found.path, { isMissing: true });
    trace(node, "image_missing", { path: found.path, image: committed.image });
  }
  if (committed !== null && found.missing && found.promised === null) {
    // The state file exists but the tree is missing, so download the same version again.
    const promised: Promised = { ...committed, stage: next(node.runtime.prng).toString(16), mode: "append" };
    const place = { path: found.path, root: directory.root };
    const request: DiskRequest = {
      kind: "put_promise",
      place,
      state: stateOf(promised),
      stage: promised.stage,
      mode: promised.mode,
      ...planOf(node, found.path, promised),
    };
    putPromise(node.catalog, found.path, promised);
    return disk(node, { kind: "restore", path: found.path, directory, promised }, request);
  }
  const version = found.promised === null ? null : versionOf(found.promised.state);
  if (found.promised === null || version === null) return;
  if (committed !== null && compareVersions(version, committed) < 0) {
    // The upload record is older than the committed version. A power failure prevented its deletion.
    const place = { path: found.path, root: directory.root };
    const { stage } = found.promised;
    return cleanUp(node, "stale_promise", { kind: "abort", place, stage });
  }
  const promised = { ...version, stage: found.promised.stage, mode: found.promised.mode };
  putPromise(node.catalog, found.path, promised);
  if (found.promised.canary !== undefined) beginCanary(node, found.path, version, found.promised.canary);
  startFetch(node, found.path, directory);
}

/**
 * Loads the path's high-water mark if it is newer than the stored image and the tombstone, and reports the regression.
 */
function readPublished(node: NodeState, { path, committed, promised, floor, published }: FoundImage): void {
  const here = committed === null ? null : versionOf(committed);
  const isSaid = (by: Rank | null): boolean =>
    by !== null && published !== null && compareVersions(by, published) >= 0;
  if (published === null || isSaid(here) || isSaid(floor)) return;
  putRare(node.catalog.sparse, path, { published });
  const newest = `${published.image.slice(0, 8)} signed at ${rfc3339(published.timestamp)}`;
  const wrong =
    here === null
      ? `the state file of the last deployed version, ${newest}, is missing`
      : `the version on the disk is older than the last deployed version, ${newest}`;
  const what = `${path}: ${wrong}: the server downloads that version or a newer one from a peer; if no peer has it, deploy it again`;
  const isTold = here === null ? promised === null : isPast(rareAt(node.catalog.sparse, path), here);
  if (isTold) tellStart(node, path, what);
}

/**
 * Starts downloading a missing image once its upload record is written. On failure the image is forgotten, so
 * anti-entropy can fetch it.
 */
export function restored(
  node: NodeState,
  { path, directory, promised }: Extract<Waiting, { kind: "restore" }>,
  result: DiskResult,
): void {
  if (getEntry(node.catalog, path).pending?.stage !== promised.stage) return; // superseded by another upload
  if (result.ok) return startFetch(node, path, directory);
  trace(node, "disk_failed", { what: "restore", path, code: result.code, detail: result.detail });
  abortPromise(node.catalog, path, promised.stage);
  forgetMissing(node, path);
  scheduleRevert(node, path, { stage: promised.stage }, result);
  tellAborted(node, path, promised.image, result.code);
}
