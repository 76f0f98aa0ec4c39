/**
 * A file system in a loopback image file, on which tests can simulate a power cut. Requires root, losetup, mkfs and
 * python3. The variable `FILE_SYSTEM` replaces the default of ext4.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, renameSync, rmSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

export const FILE_SYSTEMS = ["ext4", "xfs", "btrfs"] as const;
type FileSystemType = (typeof FILE_SYSTEMS)[number];
/**
 * `commit` delays journal commits for five minutes, so that a power cut loses everything that was not explicitly synced.
 * `nouuid` allows several copies of one image to be mounted. The sizes are the defaults, and near each type's minimum.
 */
const FORMATS = {
  ext4: { megabytes: 24, mkfs: ["-F", "-J", "size=4"], mount: "commit=300" },
  xfs: { megabytes: 320, mkfs: ["-f"], mount: "nouuid" },
  btrfs: { megabytes: 128, mkfs: ["-f"], mount: "commit=300" },
} as const;
export const SELECTED_FILE_SYSTEM = FILE_SYSTEMS.find((type) => type === process.env["FILE_SYSTEM"]);
if (SELECTED_FILE_SYSTEM === undefined && process.env["FILE_SYSTEM"] !== undefined)
  throw new Error(`FILE_SYSTEM must be one of ${FILE_SYSTEMS.join(", ")}`);
const DEFAULT_TYPE: FileSystemType = SELECTED_FILE_SYSTEM ?? "ext4";
/** Use Debian's interpreter directly, because the first `python3` on PATH may be a slow wrapper script. */
const PYTHON = "/usr/bin/python3";

/** Whether the journal is lost or flushed at a power cut. See `cut.py`. */
export type JournalFate = "lost" | "written";

export type LoopbackDisk = {
  /** The mount point. */
  readonly root: string;
  /** Simulates a power cut, then remounts the file system as after a reboot. */
  cut(journal: JournalFate): void;
  /** Fills the disk, including the blocks reserved for root, by writing a file of this name. */
  fill(name: string): void;
  /** Unmounts cleanly, which flushes all data to the image file. */
  end(): void;
  /** Detaches the file system immediately with a lazy unmount, even if it is in use. */
  drop(): void;
};

export function runPython(script: string, ...args: readonly string[]): string {
  const file = fileURLToPath(new URL(script, import.meta.url));
  return execFileSync(PYTHON, ["-B", "-S", file, ...args], { encoding: "utf8" });
}

export function makeDiskImage(file: string, megabytes = 0, type = DEFAULT_TYPE): void {
  execFileSync("truncate", ["-s", `${Math.max(megabytes, FORMATS[type].megabytes)}M`, file]);
  execFileSync(`mkfs.${type}`, ["-q", ...FORMATS[type].mkfs, file]);
}

/** Copies a disk image into the given directory and mounts the copy. */
export function mountDiskImageCopy(image: string, directory: string): LoopbackDisk {
  const file = diskImageCopyIn(directory);
  mkdirSync(directory, { recursive: true });
  copyDiskImage(image, file);
  return mountDiskImage(file, join(directory, "disk"));
}

function copyDiskImage(from: string, to: string): void {
  // Without its holes, the first sync inside the copy would write the whole image to the host's disk.
  execFileSync("cp", ["--sparse=always", from, to]);
}

/** A mount namespace that any process creates while a disk is mounted keeps its loop device attached after our unmount. */
function isAttached(file: string): boolean {
  return execFileSync("losetup", ["--associated", file]).length > 0;
}

/** Returns the path of the copy that `mountDiskImageCopy` creates in a directory. */
export function diskImageCopyIn(directory: string): string {
  return join(directory, "disk.img");
}

export function mountDiskImage(file: string, root: string, type = DEFAULT_TYPE): LoopbackDisk {
  const mount = (): void =>
    void execFileSync("mount", ["-o", `loop,noatime,${FORMATS[type].mount}`, file, root]);
  mkdirSync(root, { recursive: true });
  mount();
  let isClosed = false;
  // Without the mount, `root` is a directory on the host's own file system.
  const assertMounted = (): void => {
    if (isClosed || statSync(root).dev === statSync(dirname(root)).dev)
      throw new Error(`refusing to inject a fault into ${root}, because the test disk is no longer mounted`);
  };
  return {
    root,
    cut(journal) {
      assertMounted();
      const survivor = `${file}.new`;
      const isShutDown = runPython("cut.py", root, file, journal).trim() !== "unsupported";
      if (!isShutDown) {
        // Keep what has reached the disk so far, because the unmount flushes the rest.
        if (journal === "written") execFileSync("sync", ["-f", root]);
        copyDiskImage(file, survivor);
      }
      execFileSync("umount", [root]);
      // For the same inode, `mount` would reuse the file system that was shut down, on which every read fails.
      if (isShutDown && isAttached(file)) copyDiskImage(file, survivor);
      if (existsSync(survivor)) renameSync(survivor, file);
      mount();
    },
    fill(name) {
      assertMounted();
      const script = 'head -c "$2" /dev/zero >"$1"; sync -f "$1"';
      spawnSync("sh", ["-c", script, "sh", join(root, name), String(statSync(file).size)]);
    },
    end() {
      isClosed = true;
      spawnSync("sync", ["-f", root]); // Only the last unmount of a file system flushes it.
      execFileSync("umount", [root]);
      rmSync(root, { recursive: true });
    },
    drop() {
      isClosed = true;
      execFileSync("umount", ["--lazy", root]);
    },
  };
}
