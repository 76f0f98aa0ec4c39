/**
 * Detects changes to the files and directories that a running server polls every few seconds. A path is read again only
 * if its stat fingerprint (device, inode, size and ctime) has changed. Every write, rename, chmod and chown updates the
 * ctime, and no process can set it back.
 *
 * A second write within one tick of the file system's clock leaves the fingerprint unchanged. We therefore trust a
 * fingerprint only if the file was read at least one tick after we first saw that fingerprint. This does not depend on
 * the file system's clock being correct.
 */
import { ErrnoError, loadStatFollowingLinks } from "../../../process/libc.ts";
import { lastStat } from "../../../disk/linux/stat.ts";
import { FINGERPRINT_WORDS } from "../../../../kernel/storage/io/syscall-types.ts";

/** The coarsest timestamp resolution of any file system. */
const TIMESTAMP_RESOLUTION_MS = 2_000;

export type ChangeDetector = {
  /** Call before reading `path`. If the read fails, call `readFailed` so that the next poll retries it. */
  beforeRead(path: string): void;
  readFailed(path: string): void;
  /** Returns true if `path` has not changed since it was last read. */
  isUnchanged(path: string): boolean;
  /** Returns true if no tracked path has changed since it was last read. */
  allUnchanged(): boolean;
  /** Stops tracking every path that is not in `paths`. */
  retainOnly(paths: ReadonlySet<string>): void;
};

/** A watched file or directory and its last stat fingerprint. `name` is its path, NUL-terminated for system calls. */
type TrackedPath = {
  readonly name: Buffer;
  readonly fingerprint: Uint32Array;
  readonly since: number;
  isSettled: boolean;
};

export function createChangeDetector(mono: () => number = () => performance.now()): ChangeDetector {
  const tracked = new Map<string, TrackedPath | null>();
  return {
    beforeRead(path) {
      const entry = tracked.get(path) ?? null;
      const name = entry?.name ?? Buffer.from(`${path}\0`);
      if (!statFingerprint(name)) tracked.set(path, null);
      else if (entry !== null && matchesLastFingerprint(entry.fingerprint))
        entry.isSettled = mono() - entry.since >= TIMESTAMP_RESOLUTION_MS;
      else tracked.set(path, { name, fingerprint: lastFingerprint.slice(), since: mono(), isSettled: false });
    },
    readFailed: (path) => void tracked.set(path, null),
    isUnchanged: (path) => isUnchanged(tracked.get(path) ?? null),
    allUnchanged: () => [...tracked.values()].every(isUnchanged),
    retainOnly(paths) {
      for (const path of tracked.keys()) if (!paths.has(path)) tracked.delete(path);
    },
  };
}

function isUnchanged(entry: TrackedPath | null): boolean {
  return (
    entry !== null &&
    entry.isSettled &&
    statFingerprint(entry.name) &&
    matchesLastFingerprint(entry.fingerprint)
  );
}

/**
 * Result of the last `stat`, or zeros for a missing file. Node's own `stat` would double the cost of polling a thousand
 * files.
 */
const lastFingerprint = new Uint32Array(FINGERPRINT_WORDS);

/** Stores the file's fingerprint in `lastFingerprint`. Returns false if `stat` fails for any reason other than a missing file. */
function statFingerprint(name: Buffer): boolean {
  try {
    loadStatFollowingLinks(name);
    lastStat.putStamp(lastFingerprint, 0);
    return true;
  } catch (error) {
    if (!(error instanceof ErrnoError)) throw error;
    lastFingerprint.fill(0);
    return error.errno === "ENOENT";
  }
}

function matchesLastFingerprint(fingerprint: Uint32Array): boolean {
  for (let at = 0; at < FINGERPRINT_WORDS; at++) if (fingerprint[at] !== lastFingerprint[at]) return false;
  return true;
}
