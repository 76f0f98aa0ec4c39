/**
 * Detects changes to the files and directories that a running server polls every few seconds. A path is read again only
 * if its stat fingerprint (device, inode, size and ctime) has changed. Every write, rename, chmod and chown updates the
 * ctime, and no process can set it back.
 *
 * A second write within one tick of the file system's clock leaves the fingerprint unchanged. We therefore trust a
 * fingerprint only if the file was read at least one tick after we first saw that fingerprint. This does not depend on
 * the file system's clock being correct.
 */
import { ErrnoError } from "../disk/libc.ts";
import { last, lookThrough } from "../disk/stat.ts";
import { STAMP_WORDS } from "../../kernel/storage/call.ts";

/** The coarsest timestamp resolution of any file system. */
const TICK_MS = 2_000;

export type Stamps = {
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

/** The last fingerprint of a path. `name` is the NUL-terminated path for system calls. */
type Seen = {
  readonly name: Buffer;
  readonly fingerprint: Uint32Array;
  readonly since: number;
  isSettled: boolean;
};

export function createStamps(mono: () => number = () => performance.now()): Stamps {
  const seen = new Map<string, Seen | null>();
  return {
    beforeRead(path) {
      const known = seen.get(path) ?? null;
      const name = known?.name ?? Buffer.from(`${path}\0`);
      if (!look(name)) seen.set(path, null);
      else if (known !== null && isNow(known.fingerprint)) known.isSettled = mono() - known.since >= TICK_MS;
      else seen.set(path, { name, fingerprint: now.slice(), since: mono(), isSettled: false });
    },
    readFailed: (path) => void seen.set(path, null),
    isUnchanged: (path) => holds(seen.get(path) ?? null),
    allUnchanged: () => [...seen.values()].every(holds),
    retainOnly(paths) {
      for (const path of seen.keys()) if (!paths.has(path)) seen.delete(path);
    },
  };
}

function holds(known: Seen | null): boolean {
  return known !== null && known.isSettled && look(known.name) && isNow(known.fingerprint);
}

/**
 * Result of the last `stat`, or zeros for a missing file. Node's own `stat` would double the cost of polling a thousand
 * files.
 */
const now = new Uint32Array(STAMP_WORDS);

/** Stores the file's fingerprint in `now`. Returns false if `stat` fails for any reason other than a missing file. */
function look(name: Buffer): boolean {
  try {
    lookThrough(name);
    last.putStamp(now, 0);
    return true;
  } catch (error) {
    if (!(error instanceof ErrnoError)) throw error;
    now.fill(0);
    return error.errno === "ENOENT";
  }
}

function isNow(stamp: Uint32Array): boolean {
  for (let at = 0; at < STAMP_WORDS; at++) if (stamp[at] !== now[at]) return false;
  return true;
}
