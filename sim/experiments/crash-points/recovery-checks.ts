/**
 * The invariants of a disk after a power cut, both before and after recovery. They compare the disk's contents with the
 * results that were acknowledged before the cut. Each check returns a description of the violation, or null.
 */
import { INDEX_SUFFIX } from "../../../kernel/storage/io/on-disk-names.ts";
import { byteString, equalBytes } from "../../../kernel/core/base/text.ts";
import type {
  FoundImage,
  DirectoryInventory,
  PreviousRunState,
} from "../../../kernel/storage/disk-results.ts";
import type { SimDisk } from "../../world/disk/disk.ts";
import type { Subtree } from "../../world/disk/state/subtree-cache.ts";
import { type SweepExpectations, dumpStateFiles } from "./scenarios.ts";
import {
  NEIGHBOUR_PATH,
  DB_ROOT,
  CLIENT_ROOT,
  IMAGES_ROOT,
  TARGET_PATH,
  performDiskRequest,
  runDiskRequests,
  FIXTURE_IMAGES,
  recoveryRequests,
  type FixtureImage,
  uploadRequests,
  expectDiskValue,
} from "./fixtures.ts";
import { describeTreeDifference } from "../../runner/observation/tree-difference.ts";

/**
 * The results that were acknowledged before the power cut, by the request itself or by a recovery that found them on
 * disk.
 */
export type AcknowledgedResults = {
  /** True if the upload record was acknowledged as durable before the power cut. */
  readonly promised: boolean;
  readonly done: boolean;
  /** True if the scenario completed a start-up recovery before the power cut. */
  readonly started: boolean;
};

export function pathWithinRoot(path: string): string {
  return path.slice("/key/".length);
}

/** Checks the disk exactly as the power cut left it, before any recovery. */
export function checkCrashState(
  disk: SimDisk,
  expected: SweepExpectations,
  { done }: AcknowledgedResults,
): string | null {
  const allowed = done ? [expected.after] : [expected.before ?? expected.foreign, expected.after];
  if (!allowed.some((each) => hasImageAt(disk, TARGET_PATH, each)))
    return "the path holds a mixed tree, or nothing";
  if (done && isUnfinished(disk, expected)) return "an acknowledged change is complete only after recovery";
  if (disk.tree(DB_ROOT).has("clean") && dumpStateFiles(disk) !== expected.marked)
    return "the clean-shutdown marker survived a later change";
  const torn = findTornIndex(disk);
  if (torn !== null) return `an index file is torn: ${torn}`;
  if (expected.copied !== null) {
    const copy = disk.subtree(CLIENT_ROOT, "app");
    if (copy === null ? done : !matchesImage(copy, expected.copied))
      return "a client's copy is partly or wholly lost";
  }
  if (expected.beside !== null && !hasImageAt(disk, NEIGHBOUR_PATH, expected.beside))
    return "the neighbouring image has changed";
  return null;
}

/**
 * Returns true if the disk still has the upload record or an in-progress removal. An acknowledged change must not
 * depend on our recovery, because a different version may start next. 0.6.12 discards a pending upload, and an image
 * that it publishes must not be deleted because an older removal still appears to be in progress.
 */
function isUnfinished(disk: SimDisk, { after }: SweepExpectations): boolean {
  if (after !== null) return disk.subtree(DB_ROOT, `signatures${TARGET_PATH}.new.state`) !== null;
  const file = disk.tree(DB_ROOT).get(`signatures${TARGET_PATH}.floor`);
  return file?.kind !== "file" || !byteString(file.bytes).includes(`removing${CBOR_FALSE}`);
}

const CBOR_FALSE = "\u00f4";

/** Returns the path of a partially written index file, or null. An index must be either absent or complete. */
function findTornIndex(disk: SimDisk): string | null {
  for (const [path, entry] of disk.tree(DB_ROOT)) {
    const fixture = FIXTURE_IMAGES.find(({ index }) => path.endsWith(`/${index.image}${INDEX_SUFFIX}`));
    if (fixture !== undefined && entry.kind === "file" && !equalBytes(fixture.text, entry.bytes)) return path;
  }
  return null;
}

/**
 * Checks the first recovery, then that a second recovery changes nothing, and finally that a pending upload can
 * complete.
 */
export function checkRecovery(
  disk: SimDisk,
  expected: SweepExpectations,
  acknowledged: AcknowledgedResults,
): string | null {
  const { before, after, beside: neighbour } = expected;
  const first = runRecovery(disk, "t1");
  const { found, problems, unread, wasClean, ranUntil } = first;
  // Any recovery within the scenario has removed the clean-shutdown marker, so the marker must not reappear after the
  // power cut.
  if (acknowledged.started && wasClean) return "recovery mistook a power cut for a clean shutdown";
  if (expected.ranUntil !== ranUntil) return "the end time of the last run is lost";
  const reportedProblems = [
    ...(expected.isDamaged && !acknowledged.started ? [] : problems),
    ...unread.map(({ what }) => what),
  ];
  if (reportedProblems.length > 0) return `recovery reports problems: ${reportedProblems.join("; ")}`;
  if (disk.openHandles() !== 1) return "recovery leaves handles open other than its lock";
  const target = found.find(({ path }) => path === TARGET_PATH);
  const violation =
    after === null
      ? checkRemoval(target, before, acknowledged)
      : checkUpload(target, expected, after, acknowledged);
  if (violation !== null) return violation;
  const committed =
    [before, after].find((each) => each !== null && each.index.image === target?.committed?.image) ?? null;
  if (!hasImageAt(disk, TARGET_PATH, committed ?? expected.foreign))
    return "the state file refers to a different image than the one on disk";
  if (neighbour !== null) {
    const state = found.find(({ path }) => path === NEIGHBOUR_PATH);
    if (state?.committed?.image !== neighbour.index.image || !hasImageAt(disk, NEIGHBOUR_PATH, neighbour))
      return "the neighbouring image is lost";
  }
  for (const each of [committed, neighbour]) {
    if (each === null) continue;
    const index = performDiskRequest(disk, { kind: "load_index", image: each.index.image });
    if (!index.ok) return `an index is lost: ${index.code}`;
  }
  const retainedTrees = first.kept.map(({ stage }) => `group/.tmp.app.${stage}`);
  if (!retainedTrees.every((tree) => hasImageAt(disk, `/key/${tree}`, expected.kept)))
    return "a retained version is incomplete";
  if (expected.foreign !== null && committed !== null) {
    const movedAsideName = disk.names(IMAGES_ROOT, "group").find((name) => name.startsWith(".tmp.foreign."));
    if (!hasImageAt(disk, `/key/group/${movedAsideName}`, expected.foreign))
      return "the tree that had no state is lost";
    retainedTrees.push(`group/${movedAsideName}`);
  }
  const leftover = findLeftover(disk, target, retainedTrees);
  if (leftover !== null) return `left over: ${leftover}`;
  const diskBefore = dumpDisk(disk);
  disk.kill();
  const secondRecovery = runRecovery(disk, "t2");
  const expectedSecond = { ...first, wasClean: false, problems: [] };
  if (canonicalJson(secondRecovery) !== canonicalJson(expectedSecond))
    return "a second recovery reports a different result";
  if (dumpDisk(disk) !== diskBefore) return "a second recovery modifies the disk";
  return completePendingUpload(disk, target);
}

/** Serialises a value with sorted field names, because a decoded record and a newly built one order their fields differently. */
function canonicalJson(value: unknown): string {
  return JSON.stringify(value, (_, each: unknown) =>
    typeof each === "object" && each !== null && !Array.isArray(each)
      ? Object.fromEntries(Object.entries(each).toSorted(([a], [b]) => (a < b ? -1 : 1)))
      : each,
  );
}

/** Completes the pending upload that recovery found, if there is one. Returns an error message if that fails. */
export function completePendingUpload(disk: SimDisk, target: FoundImage | undefined): string | null {
  const pending = target?.promised;
  const fixture = FIXTURE_IMAGES.find(({ index }) => index.image === pending?.state.image);
  if (pending == null || fixture === undefined || isOlder(pending.state, target?.committed)) return null;
  const { stage, mode } = pending;
  const timestamp = pending.state.signatures[0]?.timestamp ?? 0;
  runDiskRequests(
    disk,
    uploadRequests({ path: TARGET_PATH, sealed: fixture, stage, mode, timestamp, sources: [] }),
  );
  return hasImageAt(disk, TARGET_PATH, fixture) ? null : "the pending upload cannot be completed";
}

export function runRecovery(disk: SimDisk, tag: string): PreviousRunState & DirectoryInventory {
  const [recover, adopt] = recoveryRequests(tag);
  // The checks belong to the problems, which only the first recovery reports.
  const { checks: _, ...last } = expectDiskValue("recovered", performDiskRequest(disk, recover));
  const { found, kept, problems, unread, complete } = expectDiskValue(
    "adopted",
    performDiskRequest(disk, adopt),
  );
  return { ...last, found, kept, problems: [...last.problems, ...problems], unread, complete };
}

/**
 * Returns true if the pending upload is older than the committed image, in which case a starting server discards it.
 */
function isOlder(pending: CommittedState, committed: CommittedState | null | undefined): boolean {
  return (pending.signatures[0]?.timestamp ?? 0) < (committed?.signatures[0]?.timestamp ?? 0);
}
type CommittedState = NonNullable<FoundImage["committed"]>;

function checkUpload(
  target: FoundImage | undefined,
  { before, displaced, signed }: SweepExpectations,
  after: FixtureImage,
  { promised: pending, done }: AcknowledgedResults,
): string | null {
  const committed = target?.committed?.image ?? null;
  const pendingImage = target?.promised?.state.image ?? null;
  const { image } = after.index;
  if (target?.missing === true) return "a state without its image";
  if (done && (committed !== image || pendingImage !== null)) return "a commit is lost";
  const isSigned = (target?.committed?.signatures[0]?.timestamp ?? 0) >= signed;
  if (!isSigned && (done || pendingImage === null))
    return "a signature is lost, and so is the upload record that it superseded";
  if (pending && committed !== image && pendingImage !== image) return "an upload record is lost";
  const isPending = pendingImage === image || pendingImage === displaced?.index.image;
  if (displaced !== null && committed !== image && !isPending)
    return "both the previous upload record and its replacement are lost";
  if (before !== null && committed !== image && committed !== before.index.image)
    return "the previous state is lost";
  const floor = target?.published?.image ?? null;
  if (done && floor !== image) return "a commit without its floor";
  if (floor === image && committed !== image && pendingImage !== image)
    return "a floor above the image that stays";
  if (before !== null && floor !== image && floor !== before.index.image) return "the previous floor is lost";
  return null;
}

function checkRemoval(
  target: FoundImage | undefined,
  before: FixtureImage | null,
  { done }: AcknowledgedResults,
): string | null {
  if (target?.missing === true) return "a state without its image";
  if (target?.committed != null) return done ? "a removal is undone" : null;
  return target?.floor?.image === before?.index.image ? null : "an image was removed without a tombstone";
}

/** Returns true if `path` contains exactly the given image, or does not exist if `fixture` is null. */
export function hasImageAt(disk: SimDisk, path: string, fixture: FixtureImage | null): boolean {
  const subtree = disk.subtree(IMAGES_ROOT, pathWithinRoot(path));
  return subtree === null || fixture === null ? subtree === fixture : matchesImage(subtree, fixture);
}

function matchesImage(subtree: Subtree, { content }: FixtureImage): boolean {
  return describeTreeDifference(subtree, content, () => false) === null;
}

function findLeftover(
  disk: SimDisk,
  target: FoundImage | undefined,
  retainedTrees: readonly string[],
): string | null {
  const live =
    target?.promised == null ? retainedTrees : [...retainedTrees, `group/.tmp.app.${target.promised.stage}`];
  for (const root of [IMAGES_ROOT, DB_ROOT]) {
    for (const name of disk.tree(root).keys()) {
      const isLive = live.some((tree) => name === tree || name.startsWith(`${tree}/`));
      if (name.includes(".tmp.") && !isLive) return name;
    }
  }
  return null;
}

function dumpDisk(disk: SimDisk): string {
  const lines = [IMAGES_ROOT, DB_ROOT].flatMap((root) =>
    [...disk.tree(root)].map(([path, entry]) =>
      entry.kind === "file" ? `${path} ${entry.mode} ${byteString(entry.bytes)}` : `${path} ${entry.kind}`,
    ),
  );
  return lines.join("\n");
}
