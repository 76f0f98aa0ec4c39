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

export type Mounts = {
  /** Mounts a case-insensitive file system at `at`. */
  mountCaseInsensitive(at: string): void;
  /** Mounts gocryptfs at `at`. It accepts only short names, because it encrypts them. */
  mountGocryptfs(at: string): void;
  /** Mounts NTFS at `at`, case-insensitive as on Windows. */
  mountNtfs(at: string): void;
  unmountAll(): void;
};

/**
 * Returns an object that mounts the test file systems and unmounts them all at the end.
 *
 * @param folder directory for the file systems' backing storage
 */
export function createMounts(folder: string): Mounts {
  const mounted: string[] = [];
  const below = (kind: string): string => {
    const made = join(folder, `${kind}-${mounted.length}`);
    mkdirSync(made, { recursive: true });
    return made;
  };
  const mount = (at: string, command: string, ...words: readonly string[]): void => {
    mkdirSync(at, { recursive: true });
    // Ignore output, because the FUSE daemon would keep a pipe open in the background.
    execFileSync(command, words, { stdio: "ignore" });
    mounted.push(at);
  };
  return {
    mountCaseInsensitive(at) {
      const own = below("fold");
      const program = join(own, "foldfs");
      const flags = ["-Wall", "-Werror", "-D_FILE_OFFSET_BITS=64", "-I/usr/include/fuse3"];
      execFileSync("cc", [...flags, SOURCE, "-lfuse3", "-o", program], { stdio: "pipe" });
      mkdirSync(join(own, "below"));
      mount(at, program, join(own, "below"), at);
    },
    mountGocryptfs(at) {
      const own = below("crypt");
      const secret = ["-q", "-extpass", "echo secret"];
      execFileSync("gocryptfs", ["-init", "-scryptn", "10", ...secret, own], { stdio: "pipe" });
      mount(at, "gocryptfs", "-longnames=false", "-nosyslog", ...secret, own, at);
    },
    mountNtfs(at) {
      const image = join(below("ntfs"), "image");
      execFileSync("truncate", ["-s", "32m", image]);
      execFileSync("mkntfs", ["-F", "-q", image], { stdio: "pipe" });
      mount(at, "lowntfs-3g", "-o", "ignore_case", image, at);
    },
    unmountAll() {
      for (const at of mounted.splice(0)) spawnSync("umount", ["-l", at]);
    },
  };
}
