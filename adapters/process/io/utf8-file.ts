/**
 * Reads and writes whole UTF-8 files. Use these functions instead of passing a string or `"utf8"` to `node:fs` together
 * with a path: Node then takes a native fast path that aborts the process if close(2) fails, which is how NFS reports
 * an exceeded quota. In Node 20 that path also ignores the option `flush`.
 */
import { type PathLike, readFileSync, type WriteFileOptions, writeFileSync } from "node:fs";

export function readUtf8(path: PathLike): string {
  return readFileSync(path).toString();
}

export function writeUtf8(path: PathLike, text: string, options: WriteFileOptions = {}): void {
  writeFileSync(path, Buffer.from(text), options);
}
