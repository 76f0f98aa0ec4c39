/**
 * `rm -rf` for temporary and state directories that storage routines do not manage. It skips mount points and removes
 * the rest. `rmSync` does not document what it does at a mount point; in Node 20 it fails there and leaves the
 * remaining entries.
 */
import { existsSync, readdirSync, realpathSync, rmSync } from "node:fs";
import { constants } from "node:os";
import { basename, dirname, join } from "node:path";
import { ignoreOsError } from "../process/io/os-error.ts";
import { IS_LINUX } from "../process/platform.ts";
import { readMountTable } from "./linux/mount-table.ts";

/** Removes a file or directory. If it contains mount points, removes everything else and throws EBUSY. */
export function removeRecursively(path: string): void {
  // Only Linux has a mount table. The retries are for Windows, where a virus scanner may have a new file open.
  if (!IS_LINUX) return rmSync(path, { recursive: true, force: true, maxRetries: 3 });
  if (!existsSync(dirname(path))) return;
  const top = join(realpathSync(dirname(path), "latin1"), Buffer.from(basename(path)).toString("latin1"));
  const mounts = readMountTable()
    .map((mount) => mount.path)
    .filter((mount) => isAtOrBelow(mount, top));
  removeExceptMounts(top, mounts);
  const [first] = mounts;
  if (first === undefined) return;
  const message = `EBUSY: ${bytesOf(first).toString()} is a mount point, and was not deleted`;
  throw Object.assign(new Error(message), { code: "EBUSY", errno: -constants.errno.EBUSY, syscall: "rmdir" });
}

/** Removes a temporary file or directory, ignoring I/O errors so that they do not mask the result of the operation. */
export function removeQuietly(path: string): void {
  ignoreOsError(() => removeRecursively(path));
}

/** Removes everything under `path` except the given mount points. Paths are byte strings, as in the mount table. */
function removeExceptMounts(path: string, mounts: readonly string[]): void {
  if (mounts.includes(path)) return;
  if (!mounts.some((mount) => isAtOrBelow(mount, path)))
    return rmSync(bytesOf(path), { recursive: true, force: true });
  for (const name of readdirSync(bytesOf(path), "latin1")) removeExceptMounts(`${path}/${name}`, mounts);
}

function isAtOrBelow(path: string, directory: string): boolean {
  return `${path}/`.startsWith(`${directory}/`);
}

function bytesOf(path: string): Buffer {
  return Buffer.from(path, "latin1");
}
