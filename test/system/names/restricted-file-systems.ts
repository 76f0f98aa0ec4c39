/** Mounts file systems that ignore the case of file names or limit their length. */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const SOURCE = fileURLToPath(new URL("foldfs.c", import.meta.url));
/**
 * The longest name that gocryptfs accepts. Encryption expands names by a third, and the backing file system allows 255
 * bytes.
 */
export const CRYPT_NAME_BYTES_MAX = 175;

export type RestrictedFileSystems = {
  /** Mounts a case-insensitive file system at `mountPoint`. */
  mountCaseInsensitive(mountPoint: string): void;
  /** Mounts gocryptfs at `mountPoint`. It accepts only short names, because it encrypts them. */
  mountGocryptfs(mountPoint: string): void;
  /** Mounts NTFS at `mountPoint`, case-insensitive as on Windows. */
  mountNtfs(mountPoint: string): void;
  unmountAll(): void;
};

/**
 * Returns an object that mounts the test file systems and unmounts them all at the end.
 *
 * @param directory directory for the file systems' backing storage
 */
export function createRestrictedFileSystems(directory: string): RestrictedFileSystems {
  const mounted: string[] = [];
  const createBackingDirectory = (kind: string): string => {
    const path = join(directory, `${kind}-${mounted.length}`);
    mkdirSync(path, { recursive: true });
    return path;
  };
  const mount = (mountPoint: string, command: string, ...args: readonly string[]): void => {
    mkdirSync(mountPoint, { recursive: true });
    // Ignore output, because the FUSE daemon would keep a pipe open in the background.
    execFileSync(command, args, { stdio: "ignore" });
    mounted.push(mountPoint);
  };
  return {
    mountCaseInsensitive(mountPoint) {
      const backing = createBackingDirectory("fold");
      const program = join(backing, "foldfs");
      const flags = ["-Wall", "-Werror", "-D_FILE_OFFSET_BITS=64", "-I/usr/include/fuse3"];
      execFileSync("cc", [...flags, SOURCE, "-lfuse3", "-o", program], { stdio: "pipe" });
      mkdirSync(join(backing, "below"));
      mount(mountPoint, program, join(backing, "below"), mountPoint);
    },
    mountGocryptfs(mountPoint) {
      const backing = createBackingDirectory("crypt");
      const secret = ["-q", "-extpass", "echo secret"];
      execFileSync("gocryptfs", ["-init", "-scryptn", "10", ...secret, backing], { stdio: "pipe" });
      mount(mountPoint, "gocryptfs", "-longnames=false", "-nosyslog", ...secret, backing, mountPoint);
    },
    mountNtfs(mountPoint) {
      const image = join(createBackingDirectory("ntfs"), "image");
      execFileSync("truncate", ["-s", "32m", image]);
      execFileSync("mkntfs", ["-F", "-q", image], { stdio: "pipe" });
      mount(mountPoint, "lowntfs-3g", "-o", "ignore_case", image, mountPoint);
    },
    unmountAll() {
      for (const mountPoint of mounted.splice(0)) spawnSync("umount", ["-l", mountPoint]);
    },
  };
}
