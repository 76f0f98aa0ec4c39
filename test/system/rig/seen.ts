/** Inspects a server's disk with the independent checker `check.py`, and waits for a disk to become idle. */
import { lstatSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../rig/process.ts";
import { runPython } from "./disk.ts";

/** Quiet period required while temporary files exist. It exceeds the two seconds for which a replaced tree is kept. */
const PENDING_MS = 3_000;
/** Quiet period required when no work is pending, and only a write already in progress could still appear. */
const DONE_MS = 400;
const REST_MS_MAX = 90_000;
const LOOK_MS = 50;

/** Maximum wait for the server to save its clock or its transfer counters, which it does on a timer. */
const SAVED_MS_MAX = 2_500;

/** Waits until a database file has been replaced, which shows as an inode different from `before`. */
export async function written(
  root: string,
  file: "time" | "transfer",
  before: number | null,
  stop: () => boolean,
): Promise<void> {
  const end = performance.now() + SAVED_MS_MAX;
  while (!stop() && inodeOf(root, file) === before && performance.now() < end)
    await new Promise((done) => setTimeout(done, LOOK_MS));
}

export function inodeOf(root: string, file: "time" | "transfer"): number | null {
  return lstatSync(join(root, "db", file), { throwIfNoEntry: false })?.ino ?? null;
}

/** The JSON output of `check.py`. */
export type Seen = {
  readonly paths: Readonly<Record<string, SeenPath>>;
  /** Descriptions of corrupt or invalid files. */
  readonly wrong: readonly string[];
  readonly left: readonly string[];
};
/**
 * The on-disk state of one virtual path. `promised` is the image of a pending upload; the field names come from
 * `check.py`.
 */
export type SeenPath = {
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

export const NOTHING: SeenPath = {
  state: null,
  promised: null,
  floor: null,
  published: null,
  tree: null,
  signed: {},
};

export function check(root: string): Seen {
  return JSON.parse(runPython("check.py", join(root, "db"), join(root, "site"), "site")) as Seen;
}

/** Computes the image ID of a directory tree with `check.py`. */
export function idOf(tree: string): string {
  return runPython("check.py", "--tree", tree).trim();
}

/**
 * Waits until the disk stops changing, or until `stop` returns true. While work is pending, the required quiet period
 * is longer than the time for which a replaced tree is kept.
 */
export async function rest(root: string, stop: () => boolean = () => false): Promise<void> {
  let last = "";
  let since = performance.now();
  const atRest = async (): Promise<boolean> => {
    await new Promise((done) => setTimeout(done, LOOK_MS));
    const names = look(root);
    if (names !== last) {
      last = names;
      since = performance.now();
    }
    const pending = /\/\.tmp\.|\.new\.state/.test(names);
    return performance.now() - since > (pending ? PENDING_MS : DONE_MS);
  };
  await until("the disk is at rest", async () => stop() || (await atRest()), REST_MS_MAX);
}

/** Returns each entry's name, inode, ctime and size. If a directory vanishes during the scan, the result is unique. */
function look(root: string): string {
  const lines: string[] = [];
  for (const part of ["db", "site"]) {
    for (const name of namesIn(join(root, part))) {
      const stat = lstatSync(join(root, part, name), { throwIfNoEntry: false });
      lines.push(`${part}/${name} ${stat?.ino} ${stat?.ctimeMs} ${stat?.size}`);
    }
  }
  return lines.join("\n");
}

function namesIn(folder: string): readonly string[] {
  try {
    return readdirSync(folder, { recursive: true, encoding: "utf8" });
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return [`${performance.now()}`];
    throw error;
  }
}
