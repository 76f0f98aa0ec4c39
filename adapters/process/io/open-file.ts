/** Synchronous file operations that always close their descriptor. They throw the operating system's error. */
import { closeSync, fsyncSync, type OpenMode, openSync, type PathLike, readSync } from "node:fs";

/** Runs `use` on an open file. If the flags create the file, only its owner can access it. */
export function withOpenFile<Value>(path: PathLike, flags: OpenMode, use: (fd: number) => Value): Value {
  const fd = openSync(path, flags, 0o600);
  try {
    return use(fd);
  } finally {
    closeSync(fd);
  }
}

/** Reads at most `length` bytes from the start of a file. */
export function readHead(path: PathLike, length: number, flags: OpenMode = "r"): Buffer {
  const bytes = Buffer.allocUnsafe(length);
  return withOpenFile(path, flags, (fd) => bytes.subarray(0, readSync(fd, bytes)));
}

export function syncDirectory(path: string): void {
  withOpenFile(path, "r", fsyncSync);
}
