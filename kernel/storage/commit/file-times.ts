/**
 * Chooses the modification times of an image's files. Web servers, browsers, package managers and interpreters detect
 * new content by its mtime, so on any one server, different content at a path must always have a later time.
 *
 *   new content at its path    the signature time in milliseconds, but in a later step than any earlier version
 *   the same, on catching up   the time that a peer has, if that is also later than any earlier version
 *   unchanged file             hard-linked, and keeps its time
 *   file from another path     hard-linked if its time is later than that of every earlier version, otherwise copied
 *
 * Web servers compare whole seconds, so a step is one second unless `mtime-step` makes it a millisecond. Within a step,
 * the milliseconds are for tools such as `make`, which must see output built earlier in the same second as older.
 *
 * The image's root directory gets the latest of these times, and `NAME.floor` records it. A file or image that is
 * removed and later returns therefore gets a later time. A file shared with other images is never modified.
 */
import type { FloorFile } from "../../core/wire/files/floor-file.ts";
import {
  type FileName,
  type FileStat,
  FsFailure,
  type Handle,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import {
  checkpoint,
  close,
  createFile,
  openDirectory,
  orElse,
  read,
  rename,
  setTimes,
  stat,
  statName,
  unless,
  unlessMounted,
  unlink,
  write,
} from "../io/syscalls.ts";
import { refuse } from "../io/storage-error.ts";
import { type Base, locateTree, type Tree } from "../io/trees.ts";
import { MTIME_BYTES } from "../../core/index/packed.ts";

/**
 * Maximum time by which a file may be dated ahead of our clock. A client's clock may be wrong, and readers treat
 * far-future times as corruption.
 */
const AHEAD_SECONDS_MAX = 60;
/**
 * Maximum time that a commit waits for the clock to catch up, which is needed when versions arrive faster than one per
 * step.
 */
const WAIT_SECONDS_MAX = 5;
/**
 * If earlier files are up to this far in the future, we assume that the clock was set back and still date new files
 * later. Beyond this, we treat their time as an error.
 */
const SET_BACK_SECONDS_MAX = 600;
const SECOND_MS = 1_000;
/** A time that only a file system with a resolution of a millisecond or better can store. */
const PROBE_TIME_MS = 1_000_000_000_001;
/** Earlier times are placeholders: those of older releases, and that of an incomplete file. */
const PEER_TIME_MS_MIN = 100_000_000_000;
const COPY_BYTES = 1024 * 1024;

/**
 * The inputs and running state for dating the files of one commit. Times are in steps since 1970, unless the name
 * ends in `Ms`.
 */
export type FileTimes = {
  readonly stepMs: number;
  /** The time at which the image was signed, in milliseconds. */
  readonly signedMs: number;
  /**
   * The latest modification time that applications can have seen in earlier versions of this image, or 0 if
   * this is the first version.
   */
  readonly seen: number;
  /** The modification time to give files with new content. */
  readonly fresh: number;
  /** Upper limit for any modification time that this commit assigns. */
  readonly limit: number;
  /** The latest modification time of any file in the stage so far. */
  latest: number;
  /**
   * The latest modification time that the stage's files have from hard links or a peer, in milliseconds. Its sub-second
   * part comes from the signing time of an earlier version.
   */
  linkedMs: number;
  readonly peerTimes?: Uint8Array | undefined;
};

/** The parts of a file's status that decide its time in a new version. */
type DatedFile = Pick<FileStat, "identity" | "modifiedMs">;

export type TimeBounds = Pick<FileTimes, "stepMs" | "seen" | "limit">;

/**
 * Returns conservative time limits for predicting a commit: one that runs at `wallMs` or later has the same `seen` and
 * at least this `limit`.
 */
export function timeBoundsOf(wallMs: number, seenMs: number, stepMs = SECOND_MS): TimeBounds {
  // The limit is the end of a second with either step, so a path that changes its step does not wait.
  const limitMs = (Math.max(1, Math.floor(wallMs / SECOND_MS) + AHEAD_SECONDS_MAX) + 1) * SECOND_MS - 1;
  return { stepMs, seen: Math.floor(seenMs / stepMs), limit: Math.floor(limitMs / stepMs) };
}

/** Returns the latest time, in milliseconds, of any earlier version at a path, or 0. `current` is the tree at the path. */
export function* readSeenTime(floor: FloorFile | null, current: Handle | null): StorageRoutine<number> {
  const currentMs = current === null ? 0 : (yield* stat(current)).modifiedMs;
  if (floor === null || floor.treeTime === null) return Math.max(0, currentMs);
  return Math.max(currentMs, floor.treeTime * SECOND_MS + (floor.treeMillis ?? SECOND_MS - 1));
}

/**
 * Returns the configured step, or one second if the stage's file system would round it away. Versions would then have
 * equal times, and neither readers nor crash recovery could distinguish their trees.
 */
export function* probeStep(stage: Handle, stepMs = SECOND_MS): StorageRoutine<number> {
  if (stepMs === SECOND_MS) return stepMs;
  yield* setTimes(stage, PROBE_TIME_MS);
  return (yield* stat(stage)).modifiedMs === PROBE_TIME_MS ? stepMs : SECOND_MS;
}

/**
 * Computes the file times for a commit. Fails with `clock_behind` if the commit must wait a few seconds for the clock.
 * @param signedMs  when the image was signed, in milliseconds since 1970
 */
export function computeFileTimes(
  signedMs: number,
  { stepMs, seen, limit: clockLimit }: TimeBounds,
): FileTimes {
  // A signature from a fast clock must leave the other steps of the last second to the next versions.
  const lastSecond = clockLimit + 1 - SECOND_MS / stepMs;
  const later = Math.max(Math.min(Math.floor(signedMs / stepMs), lastSecond), seen + 1);
  const ahead = ((later - clockLimit) * stepMs) / SECOND_MS;
  if (ahead > 0 && ahead <= WAIT_SECONDS_MAX)
    refuse("clock_behind", `${ahead} s until new files can have later times than the previous version`);
  const fresh = ahead > SET_BACK_SECONDS_MAX ? lastSecond : later;
  return { stepMs, signedMs, seen, fresh, limit: Math.max(fresh, clockLimit), latest: fresh, linkedMs: 0 };
}

/**
 * Returns the status of the regular file with this name in an older tree, or null if there is none. `folder` is null if
 * that tree has no such directory.
 */
export function* statPreviousFile(directory: Handle | null, name: FileName): StorageRoutine<FileStat | null> {
  const found = directory === null ? null : yield* unless("missing", statName(directory, name));
  return found?.kind === "file" ? found : null;
}

/**
 * Opens a subdirectory of an older tree. Returns null if the name is missing, is not a directory, or is a mount point.
 */
export function* openPreviousDirectory(
  directory: Handle | null,
  name: FileName,
): StorageRoutine<Handle | null> {
  if (directory === null) return null;
  try {
    return yield* unlessMounted(openDirectory(directory, name));
  } catch (failure) {
    if (failure instanceof FsFailure && NOT_A_DIRECTORY_CODES.includes(failure.code)) return null;
    throw failure;
  }
}

export function* openPreviousTree(base: Base, tree: Tree): StorageRoutine<Handle | null> {
  const { dir, entry } = yield* locateTree(base, tree);
  return yield* openPreviousDirectory(dir, entry);
}
const NOT_A_DIRECTORY_CODES: readonly string[] = ["missing", "not_a_directory", "is_a_link", "is_special"];

/**
 * Assigns and returns the modification time, in milliseconds, for a file with new content. `before` is the file that it
 * replaces.
 */
export function assignNewFileTime(times: FileTimes, entry: number, before: DatedFile | null): number {
  const replaced = timeOf(times, before);
  return (
    adoptPeerTime(times, entry, replaced) ??
    msOf(times, recordTime(times, Math.max(times.fresh, replaced + 1)))
  );
}

/** Records and returns a peer's time for an entry, unless it is unknown or breaks a rule of this server. */
function adoptPeerTime(times: FileTimes, entry: number, replaced: number): number | null {
  const { peerTimes, stepMs, seen, limit } = times;
  if (peerTimes === undefined) return null;
  const view = new DataView(peerTimes.buffer, peerTimes.byteOffset + entry * MTIME_BYTES, MTIME_BYTES);
  const ms = view.getUint32(0, true) + view.getUint32(4, true) * 2 ** 32;
  const time = Math.floor(ms / stepMs);
  if (time <= Math.max(seen, replaced) || time > limit || ms < PEER_TIME_MS_MIN) return null;
  recordTime(times, time);
  times.linkedMs = Math.max(times.linkedMs, ms);
  return ms;
}

/**
 * Returns the modification time for the image's root directory, which is at least as late as that of any file in this
 * commit.
 */
export function rootDirectoryTimeOf(times: FileTimes): number {
  adoptPeerTime(times, 0, 0); // The next version then starts from the same time as on the peer.
  return Math.max(msOf(times, times.latest), times.linkedMs);
}

function msOf({ signedMs, stepMs }: FileTimes, time: number): number {
  return Math.floor(signedMs / stepMs) === time ? signedMs : time * stepMs;
}

function timeOf({ stepMs }: TimeBounds, file: DatedFile | null): number {
  return Math.floor((file?.modifiedMs ?? 0) / stepMs);
}

/**
 * Returns true if a file shared with other images already has an acceptable time, so that it can remain a hard link.
 */
export function canStayLinked(times: TimeBounds, file: DatedFile, before: DatedFile | null): boolean {
  const isSame = file.identity === before?.identity;
  const time = timeOf(times, file);
  const isLater = time > Math.max(times.seen, timeOf(times, before));
  return isSame || (isLater && time <= times.limit);
}

/**
 * Returns true if the file can remain a hard link (see `canStayLinked`), and in that case records its modification time
 * in `times`.
 */
export function acceptSharedFile(times: FileTimes, file: DatedFile, before: DatedFile | null): boolean {
  if (!canStayLinked(times, file, before)) return false;
  const time = timeOf(times, file);
  if (recordTime(times, time) === time)
    times.linkedMs = Math.max(times.linkedMs, Math.floor(file.modifiedMs));
  return true;
}

function recordTime(times: FileTimes, wanted: number): number {
  const time = Math.min(wanted, times.limit);
  times.latest = Math.max(times.latest, time);
  return time;
}

/** Atomically replaces a hard link with a private copy of the file. After a failure, the link is still in place. */
export function* replaceLinkWithCopy(
  file: Handle,
  size: number,
  dir: Handle,
  name: FileName,
): StorageRoutine<void> {
  const { temporary, copy } = yield* createTemporary(dir);
  try {
    try {
      for (let offset = 0; offset < size; offset += COPY_BYTES) {
        yield* write(copy, offset, yield* read(file, offset, Math.min(COPY_BYTES, size - offset)));
        yield* checkpoint();
      }
    } finally {
      yield* close(copy);
    }
    yield* rename(dir, temporary, dir, name, "replace");
  } catch (failure) {
    yield* orElse(undefined, unlink(dir, temporary));
    throw failure;
  }
}

/**
 * Creates a temporary file under the first unused name. No fixed name is safe, because an image may contain any name.
 */
function* createTemporary(dir: Handle): StorageRoutine<{ temporary: FileName; copy: Handle }> {
  for (let attempt = 0; ; attempt++) {
    const temporary = `.tmp.copy.${attempt}` as FileName;
    const copy = yield* unless("exists", createFile(dir, temporary));
    if (copy !== null) return { temporary, copy };
  }
}
