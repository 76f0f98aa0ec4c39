/**
 * Presents the assets of the single executable as files below its own path, such as `/usr/bin/ciruela/dist/package.json`,
 * so that modules find their data through `import.meta.url` as they do in the npm package. No real file can have such a
 * path. Only `readFileSync` and the `readFile` of `node:fs/promises` see these files.
 */
import fs from "node:fs";
import { getRawAsset } from "node:sea";
import { fileURLToPath } from "node:url";

type ReadOptions = BufferEncoding | { readonly encoding?: BufferEncoding | null } | null | undefined;

const ROOT = `${process.execPath}/`;

export function pathOfAsset(name: string): string {
  return ROOT + name;
}

/** Returns a view of the executable's read-only memory. Writing to it crashes the process. */
export function readAsset(name: string): Buffer {
  return Buffer.from(getRawAsset(name));
}

/** Returns a copy of an embedded file, or null if `file` is not one. */
function readEmbedded(file: unknown, options: ReadOptions): Buffer | string | null {
  const path = file instanceof URL ? fileURLToPath(file) : file;
  if (typeof path !== "string" || !path.startsWith(ROOT)) return null;
  const encoding = typeof options === "string" ? options : options?.encoding;
  try {
    const bytes = readAsset(path.slice(ROOT.length));
    return encoding ? bytes.toString(encoding) : Buffer.from(bytes);
  } catch {
    return null; // There is no such asset, so let the operating system report the error.
  }
}

export function mountEmbeddedFiles(): void {
  const { readFileSync, promises } = fs;
  const { readFile } = promises;
  Object.assign(fs, {
    readFileSync: (file: fs.PathLike, options: ReadOptions) =>
      readEmbedded(file, options) ?? readFileSync(file, options as fs.ReadFileSyncOptions),
  });
  Object.assign(promises, {
    readFile: async (file: fs.PathLike, options: ReadOptions) =>
      readEmbedded(file, options) ?? readFile(file, options ?? null),
  });
}
