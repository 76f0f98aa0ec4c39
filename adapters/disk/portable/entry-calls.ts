/**
 * Operations on directory entries, by path, with the results and error codes that they have on Linux. None of them
 * follows a symbolic link in the last component.
 */
import * as fs from "node:fs";
import { type ByteString, byteStringOfText } from "../../../kernel/core/base/text.ts";
import type { FileKind, FsCall, RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { closeQuietly, ErrnoError, osErrorName } from "../../process/io/os-error.ts";
import { IS_WINDOWS } from "../../process/platform.ts";
import { DIRECTORY_MODE, emulateMode, FILE_MODE } from "./file-modes.ts";
import { fsPath, imageLinkTarget, isValidWindowsTarget } from "./local-paths.ts";
import { BIGINT, kindOf } from "./stat.ts";

const { O_CREAT, O_EXCL, O_RDWR } = fs.constants;
const OPEN_FLAGS = IS_WINDOWS ? 0 : fs.constants.O_NOFOLLOW | fs.constants.O_NONBLOCK;
/** Windows cannot rename a directory while a virus scanner or the search indexer has one of its new files open. */
const SHARING_VIOLATIONS: readonly unknown[] = ["EPERM", "EACCES", "EBUSY"];
const RENAME_RETRY_DELAYS_MS = [10, 50, 200, 500, 1_000, 2_000, 4_000];

/** Returns the type of an entry, or null if it does not exist. */
function kindAt(path: ByteString): FileKind | null {
  const stats = fs.lstatSync(fsPath(path), { bigint: true, throwIfNoEntry: false });
  return stats === undefined ? null : kindOf(stats);
}

/** Returns the path of a root directory without symbolic links. */
export function resolveDirectory(root: RootName): ByteString {
  if (!fs.statSync(root).isDirectory()) throw new ErrnoError("ENOTDIR");
  try {
    return fs.realpathSync.native(root, "latin1") as ByteString;
  } catch {
    // An ancestor of the working directory is not searchable, or the driver of a Windows volume cannot resolve paths.
    return byteStringOfText(IS_WINDOWS ? fs.realpathSync(root) : `${root}/.`);
  }
}

export function checkDirectory(path: ByteString): void {
  const kind = kindAt(path);
  if (kind !== "directory") throw new ErrnoError(kind === null ? "ENOENT" : "ENOTDIR");
}

/** @param access  O_RDONLY or O_RDWR */
export function openFile(path: ByteString, access: number): number {
  if (IS_WINDOWS) {
    const kind = kindAt(path);
    if (kind === "link") throw new ErrnoError("ELOOP");
    if (kind === "directory" && access === O_RDWR) throw new ErrnoError("EISDIR");
  }
  return fs.openSync(fsPath(path), access | OPEN_FLAGS);
}

/** Creates a file, and sets its mode in a separate call because the umask would clear some bits. */
export function createFile(path: ByteString): number {
  // On Windows, an exclusive create follows a dangling link and creates its target.
  if (IS_WINDOWS) checkAbsent(path);
  const fd = fs.openSync(fsPath(path), O_RDWR | O_CREAT | O_EXCL | OPEN_FLAGS, FILE_MODE);
  try {
    setMode(fd, FILE_MODE);
  } catch (error) {
    closeQuietly(fd);
    throw error;
  }
  return fd;
}

export function setMode(fd: number, mode: number): void {
  if (IS_WINDOWS) emulateMode(fs.fstatSync(fd, BIGINT), mode);
  else fs.fchmodSync(fd, mode);
}

export function makeDirectory(path: ByteString): void {
  fs.mkdirSync(fsPath(path), DIRECTORY_MODE);
  if (!IS_WINDOWS) fs.chmodSync(fsPath(path), DIRECTORY_MODE);
}

/** Without `isDirectory`, Node infers the type of a Windows link from its target, which may not exist yet. */
export function makeLink(path: ByteString, target: ByteString, isDirectory: boolean): void {
  if (target === "") throw new ErrnoError("ENOENT");
  if (IS_WINDOWS) checkAbsent(path);
  if (IS_WINDOWS && !isValidWindowsTarget(target)) throw new ErrnoError("EINVAL");
  fs.symlinkSync(fsPath(target), fsPath(path), isDirectory ? "dir" : undefined);
  // Wine reports success without creating a link.
  if (IS_WINDOWS && kindAt(path) !== "link") throw new ErrnoError("ENOTSUP");
}

export function readLink(path: ByteString): ByteString {
  if (IS_WINDOWS && (kindAt(path) ?? "link") !== "link") throw new ErrnoError("EINVAL");
  return imageLinkTarget(fs.readlinkSync(fsPath(path), "latin1") as ByteString);
}

/** With `keep`, a target that another process creates between the check and the rename can be replaced. */
export function rename(
  from: ByteString,
  to: ByteString,
  mode: Extract<FsCall, { call: "rename" }>["mode"],
): void {
  const [source, target] = [kindAt(from), kindAt(to)];
  if (source === null || (mode === "exchange" && target === null)) throw new ErrnoError("ENOENT");
  if (mode === "exchange") throw new ErrnoError("ENOTSUP");
  if (target !== null && mode === "keep") throw new ErrnoError("EEXIST");
  if (target !== null && (source === "directory") !== (target === "directory"))
    throw new ErrnoError(target === "directory" ? "EISDIR" : "ENOTDIR");
  if (to.startsWith(`${from}\\`) && IS_WINDOWS) throw new ErrnoError("EINVAL");
  for (const delayMs of IS_WINDOWS ? RENAME_RETRY_DELAYS_MS : []) {
    try {
      return fs.renameSync(fsPath(from), fsPath(to));
    } catch (error) {
      if (!SHARING_VIOLATIONS.includes(osErrorName(error))) throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, delayMs);
    }
  }
  fs.renameSync(fsPath(from), fsPath(to));
}

export function unlink(path: ByteString): void {
  if (kindAt(path) === "directory") throw new ErrnoError("EISDIR"); // macOS and Windows would report EPERM.
  fs.unlinkSync(fsPath(path));
}

export function removeDirectory(path: ByteString): void {
  checkDirectory(path);
  fs.rmdirSync(fsPath(path));
}

function checkAbsent(path: ByteString): void {
  if (kindAt(path) !== null) throw new ErrnoError("EEXIST");
}
