/**
 * Files and folders that a running server looks at every few seconds. Each is read again only when its device, inode, size or change
 * time (ctime) is another one: every write, rename and change of mode or owner sets the change time, and no program can set it back.
 *
 * A second write within one tick of the file system's clock leaves all of these as they were. So a stamp counts only for a reading
 * that came some time after the stamp was seen first. That needs no trust in the clock of the file system.
 */
import { ErrnoError } from "../disk/libc.ts";
import { last, lookThrough } from "../disk/stat.ts";
import { STAMP_WORDS } from "../../kernel/storage/call.ts";

/** The coarsest clock of a file system. */
const TICK_MS = 2_000;

export type Stamps = {
  /** A reading of this path follows. `failed` has to be called if it fails: it may work the next time. */
  reads(path: string): void;
  failed(path: string): void;
  /** Whether the last reading of this path still holds. */
  holds(path: string): boolean;
  /** The same of all paths. */
  allHold(): boolean;
  /** Forgets all paths but these. */
  keep(paths: ReadonlySet<string>): void;
};

/** `name`: the path as the system takes it. */
type Seen = {
  readonly name: Buffer;
  readonly stamp: Uint32Array;
  readonly since: number;
  isSettled: boolean;
};

export function createStamps(mono: () => number = () => performance.now()): Stamps {
  const seen = new Map<string, Seen | null>();
  return {
    reads(path) {
      const known = seen.get(path) ?? null;
      const name = known?.name ?? Buffer.from(`${path}\0`);
      if (!look(name)) seen.set(path, null);
      else if (known !== null && isNow(known.stamp)) known.isSettled = mono() - known.since >= TICK_MS;
      else seen.set(path, { name, stamp: now.slice(), since: mono(), isSettled: false });
    },
    failed: (path) => void seen.set(path, null),
    holds: (path) => holds(seen.get(path) ?? null),
    allHold: () => [...seen.values()].every(holds),
    keep(paths) {
      for (const path of seen.keys()) if (!paths.has(path)) seen.delete(path);
    },
  };
}

function holds(known: Seen | null): boolean {
  return known !== null && known.isSettled && look(known.name) && isNow(known.stamp);
}

/** The stamp of the last look; zeros for a missing file. Node's own call would cost a server with a thousand files twice as much. */
const now = new Uint32Array(STAMP_WORDS);

/** False: the system does not tell. */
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
