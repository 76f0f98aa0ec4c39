/**
 * The last pass of a source scan: checks that no entry has changed since the walk observed it.
 *
 * Every entry was read before this pass began. If each is still the same afterwards, the tree is the state that the
 * source had at the start of the pass.
 *
 *   same stat fingerprint             unchanged
 *   only the ctime differs, or racy   read again, and accepted if both reads are equal
 *   anything else                     fails with `source_changed`
 *
 * A different mtime fails even if the content is equal, because a source that alternates between two states could yield
 * the same mixture twice. The exceptions are a directory with excluded entries, which may come and go during the scan,
 * and one on a remote file system. Only their names are compared, several times, and all files are then checked once more.
 *
 * A directory with patterns but no excluded entry may have held a short-lived one, or a file that keeps moving between
 * directories. It passes only if repeated listings find an excluded entry, or prove that all names existed at one moment.
 */
import type { IndexBody } from "../../core/index/builder.ts";
import { type IndexRange, uncoveredRanges } from "../../core/index/trees/common-ranges.ts";
import { entryOf, entryOfDirectory, hashesOf, baseNameOf, pathOf } from "../../core/index/accessors.ts";
import { type ByteString, equalBytes } from "../../core/base/text.ts";
import { type FileName, type Handle, FINGERPRINT_WORDS, type StorageRoutine } from "../io/syscall-types.ts";
import {
  checkpoint,
  close,
  list,
  openDirectory,
  readLink,
  repinRoot,
  statName,
  unless,
} from "../io/syscalls.ts";
import {
  compareFingerprints,
  cachedDirectoriesOf,
  type CachedDirectory,
  STATS_PER_CHECKPOINT,
} from "./scan-cache.ts";
import { statNames } from "../io/batch-syscalls.ts";
import { partsOfPath } from "../io/on-disk-names.ts";
import { refuse } from "../io/storage-error.ts";
import type { DiskRequest } from "../disk-requests.ts";
import { createExclusions, type Exclusions, type NameFilter, type Precompose } from "./exclusions.ts";
import { withSourceEntry, digestEntry } from "./source-walk.ts";
import {
  hasFingerprint,
  hasFlag,
  isSameExceptCtime,
  isSameInode,
  RACY,
  REMOTE,
} from "./stat-fingerprints.ts";

type VerifyRequest = DiskRequest<"verify_source">;

type Verification = VerifyRequest & {
  readonly top: Handle;
  readonly patterns: Exclusions | null;
  /**
   * The stack of open directories below the root. Entries are in depth-first order, so each directory is opened once.
   */
  readonly open: { readonly name: FileName; readonly handle: Handle }[];
  /** The tree's directories by path. The map is built lazily, when the first directory has to be listed again. */
  directories: ReadonlyMap<string, CachedDirectory> | null;
  /** Number of entries checked since the last checkpoint. */
  checked: number;
  /** True if a directory has passed by its names alone, although its mtime has changed. */
  hasIgnoredMtime: boolean;
  /** The local entries that have passed although their fingerprints differ, with the time when their last change settles. */
  readonly touched: Map<number, number>;
  /** The local directories with a new mtime in which neither the walk nor this pass has found an excluded entry. */
  readonly unexplained: Set<number>;
  /** True if an excluded entry has appeared in one of the `unexplained` directories. */
  hasSeenShortLived: boolean;
  /** The directories in which a listing had an excluded entry, each with a trailing slash. Built lazily. */
  withExcluded: Set<string> | null;
};

/** `files` includes symbolic links. `metadata` covers all entries, but reads no file. */
type Scope = "all" | "files" | "metadata";

const ANY_MODE = { set: 0, clear: 0 } as const;
/** Number of further examinations of each touched entry. To stay unseen, a change has to recur during each round. */
const RECHECK_ROUNDS = { min: 4, max: 4_096 } as const;
const RECHECK_TIMEOUT_MS = 500;

/**
 * Verifies that the source is unchanged. It also pins the root, so that blocks are later read from this directory even
 * if another one takes its name.
 */
export function* verifySource(request: VerifyRequest, precompose?: Precompose): StorageRoutine<void> {
  const top = yield* repinRoot(request.root);
  const patterns =
    request.exclusions === undefined ? null : createExclusions(request.exclusions.rules, precompose);
  const verification: Verification = {
    ...request,
    top,
    patterns,
    open: [],
    directories: null,
    checked: 0,
    hasIgnoredMtime: false,
    touched: new Map(),
    unexplained: new Set(),
    hasSeenShortLived: false,
    withExcluded: null,
  };
  try {
    yield* verifyEntries(verification, "all", request.skipsCached);
    if (!verification.hasIgnoredMtime) return;
    // The tree need not be the state in which the walk began: a file may have moved to a directory that it had passed.
    if (request.skipsCached) yield* verifyEntries(verification, "all");
    yield* recheckTouched(verification);
  } finally {
    for (const { handle } of verification.open) yield* close(handle);
  }
}

/**
 * Examines the touched entries in rounds, and then all other entries once more, because a directory may have changed and
 * changed back.
 *
 * If at most one touched entry has changed since the previous round began, all of them matched the tree at the moment when
 * that round examined that entry. So did every entry that is still untouched afterwards.
 */
function* recheckTouched(verification: Verification): StorageRoutine<void> {
  const { tree, top, touched, unexplained } = verification;
  const startedAtMs = (yield* statNames(top, [])).nowMs;
  for (let round = 1, previousMs = startedAtMs; ; round++) {
    const { nowMs } = yield* statNames(top, []);
    for (const at of touched.keys()) yield* verifyRange(verification, at, at + 1, "metadata");
    const unsettled = [...touched.values()].filter((settledAtMs) => settledAtMs > previousMs);
    previousMs = nowMs;
    if (round < RECHECK_ROUNDS.min) continue;
    const [suspect] = unexplained;
    if (suspect === undefined || verification.hasSeenShortLived)
      return yield* verifyEntries(verification, "files");
    if (unsettled.length <= 1 && (yield* areOthersUntouched(verification))) return;
    if (round === RECHECK_ROUNDS.max || nowMs - startedAtMs > RECHECK_TIMEOUT_MS)
      refuse("source_changed", pathOf(tree, suspect));
  }
}

/** Examines the directories first, which leaves less time for a short-lived excluded entry to touch another one. */
function* areOthersUntouched(verification: Verification): StorageRoutine<boolean> {
  const { tree, touched } = verification;
  const known = touched.size;
  for (let at = 0, directory = 0; at < tree.entryCount; at = entryOfDirectory(tree, ++directory))
    yield* verifyRange(verification, at, at + 1, "metadata");
  if (touched.size === known) yield* verifyEntries(verification, "files");
  return touched.size === known;
}

function* verifyEntries(verification: Verification, scope: Scope, skipsCached = false): StorageRoutine<void> {
  const { tree } = verification;
  for (const { first, end } of rangesToVerify({ ...verification, skipsCached }))
    for (let from = first; from < end;) {
      const directoryEnd = entryOfDirectory(tree, (tree.directoryOf[from] ?? 0) + 1);
      const to = Math.min(end, directoryEnd, from + STATS_PER_CHECKPOINT);
      yield* verifyRange(verification, from, to, scope);
      from = to;
    }
}

/**
 * Returns the entry ranges to verify. The root is always included, because it shows whether the source was swapped for
 * another directory.
 */
function rangesToVerify({ tree, observed, skipsCached }: VerifyRequest): readonly IndexRange[] {
  const ranges = uncoveredRanges(skipsCached ? observed.cached : [], "after", tree.entryCount);
  return ranges[0]?.first === 0 ? ranges : [{ first: 0, end: 1 }, ...ranges];
}

/** Verifies the entries [`from`, `to`), which must all be in one directory. */
function* verifyRange(
  verification: Verification,
  from: number,
  to: number,
  scope: Scope,
): StorageRoutine<void> {
  const { tree, observed } = verification;
  const path = pathOf(tree, entryOfDirectory(tree, tree.directoryOf[from] ?? 0));
  const dir = yield* withSourceEntry(path, enter(verification, path));
  const same = yield* compareFingerprints(dir, {
    starts: tree.nameStarts.subarray(from, to + 1),
    bytes: tree.names,
    stamps: observed.stamps.subarray(from * FINGERPRINT_WORDS, to * FINGERPRINT_WORDS),
    plain: ANY_MODE,
  });
  for (let entry = nextSuspect(observed.flags, same, from, from); entry < to;) {
    const suspect = pathOf(tree, entry);
    const isSkipped = scope === "files" && entryOf(tree, entry).kind === "directory";
    if (
      !isSkipped &&
      !(yield* withSourceEntry(suspect, isUnchangedOnReread(verification, dir, entry, scope)))
    )
      refuse("source_changed", suspect);
    yield* checkpoint();
    entry = nextSuspect(observed.flags, same, from, entry + 1);
  }
  verification.checked += to - from;
  if (verification.checked < STATS_PER_CHECKPOINT) return;
  verification.checked = 0;
  yield* checkpoint();
}

/**
 * Returns the first entry at or after `entry` whose fingerprint does not prove it unchanged. `same` is indexed from the
 * entry `first`.
 */
function nextSuspect(flags: Uint8Array, same: Uint8Array, first: number, entry: number): number {
  let at = entry;
  while (same[at - first] === 1 && !hasFlag(flags, at, RACY)) at += 1;
  return at;
}

function* enter({ top, open }: Verification, path: ByteString): StorageRoutine<Handle> {
  const names = partsOfPath(path);
  let shared = 0;
  while (shared < open.length && open[shared]?.name === names[shared]) shared += 1;
  for (const { handle } of open.splice(shared)) yield* close(handle);
  for (const name of names.slice(shared))
    open.push({ name, handle: yield* openDirectory(open.at(-1)?.handle ?? top, name) });
  return open.at(-1)?.handle ?? top;
}

function* isUnchangedOnReread(
  verification: Verification,
  dir: Handle,
  at: number,
  scope: Scope,
): StorageRoutine<boolean> {
  const { tree, observed } = verification;
  const entry = entryOf(tree, at);
  const name = baseNameOf(tree, at) as FileName;
  const { stamps, settledAtMs } = yield* statNames(dir, entry.kind === "directory" ? [] : [name]);
  const isUnmodified = isSameExceptCtime(observed.stamps, at, stamps, 0);
  const isRemote = hasFlag(observed.flags, at, REMOTE);
  if (!isRemote && !hasFingerprint(observed.stamps, at, stamps))
    verification.touched.set(at, settledAtMs[0] ?? Infinity);
  if (entry.kind === "directory") {
    if (!isSameInode(observed.stamps, at, stamps, 0)) return false;
    const prefix = (entry.path === "/" ? entry.path : `${entry.path}/`) as ByteString;
    const listed = yield* list(dir);
    const filter = verification.patterns?.filterIn(prefix) ?? null;
    const included = filter === null ? listed : yield* withoutExcluded(dir, listed, filter);
    if (!hasSameNames(verification, prefix, included)) return false;
    verification.hasIgnoredMtime ||= !isUnmodified;
    // Some FUSE file systems report the current time as the mtime of every directory.
    if (isUnmodified || isRemote) return true;
    if (included.length < listed.length) {
      verification.hasSeenShortLived ||= verification.unexplained.has(at);
      directoriesWithExcluded(verification).add(prefix);
    }
    if (!directoriesWithExcluded(verification).has(prefix)) verification.unexplained.add(at);
    return filter !== null;
  }
  if (!isUnmodified || scope === "metadata") return isUnmodified;
  if (entry.kind === "link") return (yield* readLink(dir, name)) === entry.target;
  return equalBytes(yield* digestEntry(dir, tree, at, observed.stamps), hashesOf(tree, at));
}

function* withoutExcluded(
  dir: Handle,
  names: readonly FileName[],
  filter: NameFilter,
): StorageRoutine<readonly FileName[]> {
  const included: FileName[] = [];
  for (const name of names) {
    const [asFile, asDirectory] = [filter(name, false) === "excluded", filter(name, true) === "excluded"];
    const found = asFile === asDirectory ? null : yield* unless("missing", statName(dir, name));
    if (!(found === null ? asFile || asDirectory : found.kind === "directory" ? asDirectory : asFile))
      included.push(name);
  }
  return included;
}

function directoriesWithExcluded(verification: Verification): Set<string> {
  const parentOf = (path: string): string => path.slice(0, path.lastIndexOf("/", path.length - 2) + 1);
  return (verification.withExcluded ??= new Set(verification.exclusions?.excluded.map(parentOf)));
}

function hasSameNames(verification: Verification, prefix: ByteString, listed: readonly FileName[]): boolean {
  const { tree, skipped } = verification;
  verification.directories ??= cachedDirectoriesOf(tree);
  const expected = new Set(namesIn(tree, verification.directories.get(prefix)));
  for (const each of skipped)
    if (each.startsWith(prefix) && !each.includes("/", prefix.length))
      expected.add(each.slice(prefix.length));
  return listed.length === expected.size && listed.every((name) => expected.has(name));
}

function namesIn(tree: IndexBody, directory: CachedDirectory | undefined): readonly string[] {
  if (directory === undefined) return [];
  const names: string[] = [...directory.subdirectories];
  for (let entry = directory.entry + 1; entry < directory.end; entry++) names.push(baseNameOf(tree, entry));
  return names;
}
