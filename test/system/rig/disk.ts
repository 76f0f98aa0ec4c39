/**
 * An ext4 file system in a loopback image file, on which tests can simulate a power cut. Requires root, losetup,
 * mkfs.ext4 and python3.
 */
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

/** Delays journal commits for five minutes, so that a power cut loses everything that was not explicitly synced. */
const MOUNT_OPTIONS = "loop,commit=300,noatime";
const IMAGE_MEGABYTES = 24; // Default size of a disk image.
/** Use Debian's interpreter directly, because the first `python3` on PATH may be a slow wrapper script. */
const PYTHON = "/usr/bin/python3";

/** Whether the ext4 journal is lost or flushed at a power cut. See `cut.py`. */
export type Journal = "lost" | "written";

export type Disk = {
  /** The mount point. */
  readonly root: string;
  /** Simulates a power cut, then remounts the file system as after a reboot. */
  cut(journal: Journal): void;
  /** Unmounts cleanly, which flushes all data to the image file. */
  end(): void;
  /** Detaches the file system immediately with a lazy unmount, even if it is in use. */
  drop(): void;
};

export function runPython(script: string, ...args: readonly string[]): string {
  const file = fileURLToPath(new URL(script, import.meta.url));
  return execFileSync(PYTHON, ["-B", file, ...args], { encoding: "utf8" });
}

export function makeImage(file: string, megabytes = IMAGE_MEGABYTES): void {
  execFileSync("truncate", ["-s", `${megabytes}M`, file]);
  execFileSync("mkfs.ext4", ["-q", "-F", "-J", "size=4", file]);
}

/** Copies a disk image into the given directory and mounts the copy. */
export function mountCopy(image: string, folder: string): Disk {
  const file = fileOf(folder);
  mkdirSync(folder, { recursive: true });
  copyFileSync(image, file);
  return mountImage(file, join(folder, "disk"));
}

/** Returns the path of the copy that `mountCopy` creates in a directory. */
export function fileOf(folder: string): string {
  return join(folder, "disk.img");
}

export function mountImage(file: string, root: string): Disk {
  const mount = (): void => void execFileSync("mount", ["-o", MOUNT_OPTIONS, file, root]);
  mkdirSync(root, { recursive: true });
  mount();
  return {
    root,
    cut(journal) {
      runPython("cut.py", root, journal);
      execFileSync("umount", [root]);
      mount();
    },
    end() {
      execFileSync("umount", [root]);
      rmSync(root, { recursive: true });
    },
    drop() {
      execFileSync("umount", ["--lazy", root]);
    },
  };
}
