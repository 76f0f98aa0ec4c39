/** Inspects a server's disk with the independent checker `check.py`, and waits for a disk to become idle. */
import { existsSync, lstatSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../support/rig/child-processes.ts";
import { runPython } from "./loopback-disk.ts";

/** Quiet period required while temporary files exist. It exceeds the two seconds for which a replaced tree is kept. */
const PENDING_QUIET_MS = 3_000;
/** Quiet period required when no work is pending, and only a write already in progress could still appear. */
const IDLE_QUIET_MS = 400;
const IDLE_TIMEOUT_MS = 90_000;
const POLL_INTERVAL_MS = 50;

/** Maximum wait for the server to save its clock or its transfer counters, which it does on a timer. */
const SAVE_TIMEOUT_MS = 2_500;

/** Waits until a database file has been replaced, which shows as an inode different from `before`. */
export async function waitForRewrite(
  root: string,
  file: "time" | "transfer",
  before: number | null,
  stop: () => boolean,
): Promise<void> {
  const end = performance.now() + SAVE_TIMEOUT_MS;
  while (!stop() && databaseFileInode(root, file) === before && performance.now() < end)
    await new Promise((done) => setTimeout(done, POLL_INTERVAL_MS));
}

export function databaseFileInode(root: string, file: "time" | "transfer"): number | null {
  return lstatSync(join(root, "db", file), { throwIfNoEntry: false })?.ino ?? null;
}

/** The JSON output of `check.py`. */
export type DiskInspection = {
  readonly paths: Readonly<Record<string, PathInspection>>;
  /** Descriptions of corrupt or invalid files. */
  readonly wrong: readonly string[];
  readonly left: readonly string[];
};
/**
 * The on-disk state of one virtual path. `promised` is the image of a pending upload; the field names come from
 * `check.py`.
 */
export type PathInspection = {
  readonly state: string | null;
  readonly promised: string | null;
  /** The tombstone from the floor file. The next field, `published`, is the high-water mark. */
  readonly floor: readonly [timestamp: number, image: string] | null;
  readonly published: readonly [timestamp: number, image: string] | null;
  /** The image ID computed from the directory tree at this path. */
  readonly tree: string | null;
  /** The newest signature timestamp of each image in the state file or the upload record. */
  readonly signed: Readonly<Record<string, number>>;
};

export const ABSENT_PATH: PathInspection = {
  state: null,
  promised: null,
  floor: null,
  published: null,
  tree: null,
  signed: {},
};

export function inspectDisk(root: string): DiskInspection {
  return JSON.parse(runPython("check.py", join(root, "db"), join(root, "site"), "site")) as DiskInspection;
}

/** Computes the image ID of a directory tree with `check.py`. */
export function computeTreeImageId(tree: string): string {
  return runPython("check.py", "--tree", tree).trim();
}

/**
 * Waits until the disk stops changing, or until `stop` returns true. While work is pending, the required quiet period
 * is longer than the time for which a replaced tree is kept.
 */
export async function waitForIdleDisk(root: string, stop: () => boolean = () => false): Promise<void> {
  let last = "";
  let since = performance.now();
  const isIdle = async (): Promise<boolean> => {
    await new Promise((done) => setTimeout(done, POLL_INTERVAL_MS));
    const names = fingerprintDisk(root);
    if (names !== last) {
      last = names;
      since = performance.now();
    }
    const pending = /\/\.tmp\.|\.new\.state/.test(names);
    return performance.now() - since > (pending ? PENDING_QUIET_MS : IDLE_QUIET_MS);
  };
  await until("the disk is quiescent", async () => stop() || (await isIdle()), IDLE_TIMEOUT_MS);
}

/** Returns each entry's name, inode, ctime and size. If a directory vanishes during the scan, the result is unique. */
function fingerprintDisk(root: string): string {
  const lines: string[] = [];
  for (const part of ["db", "site", "versions"].filter((each) => existsSync(join(root, each)))) {
    for (const name of namesIn(join(root, part))) {
      const stat = lstatSync(join(root, part, name), { throwIfNoEntry: false });
      lines.push(`${part}/${name} ${stat?.ino} ${stat?.ctimeMs} ${stat?.size}`);
    }
  }
  return lines.join("\n");
}

function namesIn(directory: string): readonly string[] {
  try {
    return readdirSync(directory, { recursive: true, encoding: "utf8" });
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return [`${performance.now()}`];
    throw error;
  }
}
