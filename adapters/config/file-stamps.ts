/**
 * Files and folders that a running server looks at every few seconds. Each is read again only when its device, inode, size or change
 * time (ctime) is another one: every write, rename and change of mode or owner sets the change time, and no program can set it back.
 *
 * A second write within one tick of the file system's clock leaves all of these as they were. So a stamp counts only for a reading
 * that came some time after the stamp was seen first. That needs no trust in the clock of the file system.
 */
import { statSync } from "node:fs";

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

type Stamp = { readonly dev: number; readonly ino: number; readonly size: number; readonly ctimeMs: number };
type Seen = { readonly stamp: Stamp | null; readonly since: number; isSettled: boolean };

const MISSING: Stamp = { dev: -1, ino: -1, size: -1, ctimeMs: -1 };

export function createStamps(mono: () => number = () => performance.now()): Stamps {
  const seen = new Map<string, Seen>();
  const holds = (path: string): boolean => {
    const known = seen.get(path);
    return known?.isSettled === true && isSame(known.stamp, stampOf(path));
  };
  return {
    reads(path) {
      const [known, stamp] = [seen.get(path), stampOf(path)];
      if (known !== undefined && isSame(known.stamp, stamp))
        known.isSettled = mono() - known.since >= TICK_MS;
      else seen.set(path, { stamp, since: mono(), isSettled: false });
    },
    failed: (path) => void seen.set(path, { stamp: null, since: 0, isSettled: false }),
    holds,
    allHold: () => [...seen.keys()].every(holds),
    keep(paths) {
      for (const path of seen.keys()) if (!paths.has(path)) seen.delete(path);
    },
  };
}

/** Of the target of a link. Null: the system does not tell. */
function stampOf(path: string): Stamp | null {
  try {
    const found = statSync(path, { throwIfNoEntry: false });
    return found === undefined
      ? MISSING
      : { dev: found.dev, ino: found.ino, size: found.size, ctimeMs: found.ctimeMs };
  } catch {
    return null;
  }
}

function isSame(a: Stamp | null, b: Stamp | null): boolean {
  if (a === null || b === null) return false;
  return a.ctimeMs === b.ctimeMs && a.ino === b.ino && a.size === b.size && a.dev === b.dev;
}
