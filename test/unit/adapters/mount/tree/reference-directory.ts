/**
 * Helpers for a real directory that serves as the reference model of a mount: it shows how Linux itself handles the
 * same operations.
 */
import * as fs from "node:fs";
import type { FixtureEntry } from "../../client/blocks/in-memory-version.ts";

export type FixtureDirectory = Readonly<Record<string, FixtureEntry>>;
/** Metadata of a file. `firstPath` is the first path with the same inode, which identifies hard links. */
export type FileMetadata = {
  readonly path: string;
  readonly mode: number;
  readonly names: number;
  readonly firstPath: string;
};

export const bytesOfPath = (...parts: readonly string[]): Buffer => Buffer.from(parts.join("/"), "latin1");

export function writeRealDirectory(directory: string, root: FixtureDirectory): void {
  fs.mkdirSync(bytesOfPath(directory));
  for (const [name, each] of Object.entries(root)) {
    const entryPath = bytesOfPath(directory, name);
    if ("directory" in each) writeRealDirectory(`${directory}/${name}`, each.directory);
    else if ("target" in each) fs.symlinkSync(Buffer.from(each.target, "latin1"), entryPath);
    else
      fs.writeFileSync(entryPath, Buffer.from(each.bytes as string, "latin1"), {
        mode: each.executable === true ? 0o755 : 0o644,
      });
  }
}

export function readRealDirectory(directory: string): FixtureDirectory {
  const names = fs
    .readdirSync(bytesOfPath(directory), { encoding: "buffer" })
    .map((name) => name.toString("latin1"));
  return Object.fromEntries(
    names
      .toSorted((a, b) => (a < b ? -1 : 1))
      .map((name): [string, FixtureEntry] => {
        const entryPath = bytesOfPath(directory, name);
        const stat = fs.lstatSync(entryPath);
        if (stat.isDirectory()) return [name, { directory: readRealDirectory(`${directory}/${name}`) }];
        if (stat.isSymbolicLink())
          return [name, { target: fs.readlinkSync(entryPath, { encoding: "buffer" }).toString("latin1") }];
        return [name, { bytes: fs.readFileSync(entryPath, "latin1"), executable: (stat.mode & 0o100) !== 0 }];
      }),
  );
}

/** Lists all paths below the directory recursively, sorted bytewise. */
export function listRealPaths(directory: string): readonly Buffer[] {
  const names = fs
    .readdirSync(bytesOfPath(directory), { encoding: "buffer" })
    .map((name) => name.toString("latin1"));
  return names
    .toSorted((a, b) => (a < b ? -1 : 1))
    .flatMap((name) => {
      const path = `${directory}/${name}`;
      const entryPath = bytesOfPath(path);
      return [entryPath, ...(fs.lstatSync(entryPath).isDirectory() ? listRealPaths(path) : [])];
    });
}

/**
 * Replaces each inode number with the first path that has it, so that hard links can be compared across file systems.
 */
export function normaliseMetadata(
  files: readonly {
    readonly path: string;
    readonly ino: number;
    readonly mode: number;
    readonly names: number;
  }[],
): readonly FileMetadata[] {
  const first = new Map<number, string>();
  return files.map(({ path, ino, mode, names }) => {
    const firstPath = first.get(ino) ?? path;
    first.set(ino, firstPath);
    return { path, mode, names, firstPath };
  });
}

export function readRealMetadata(directory: string): readonly FileMetadata[] {
  return normaliseMetadata(
    listRealPaths(directory).map((entryPath) => {
      const { ino, mode, nlink } = fs.lstatSync(entryPath);
      const path = entryPath.toString("latin1").slice(directory.length);
      return { path, ino, mode: mode & 0o7777, names: fs.lstatSync(entryPath).isDirectory() ? 1 : nlink };
    }),
  );
}

/**
 * Mimics an upload: breaks hard links into separate copies, and resets modes to those of an image.
 *
 * @param isOpen Returns true if open handles keep referring to the file at this path.
 */
export function settleRealDirectory(directory: string, isOpen: (path: string, ino: number) => boolean): void {
  for (const entryPath of listRealPaths(directory)) {
    const stat = fs.lstatSync(entryPath);
    const hasOneLink = stat.isDirectory() || stat.nlink === 1;
    if (!hasOneLink && !isOpen(entryPath.toString("latin1").slice(directory.length), stat.ino)) {
      const copy = `${directory}-copy`;
      if (stat.isSymbolicLink()) fs.symlinkSync(fs.readlinkSync(entryPath, { encoding: "buffer" }), copy);
      else fs.copyFileSync(entryPath, copy);
      fs.renameSync(copy, entryPath);
    }
    if (stat.isSymbolicLink()) continue;
    fs.chmodSync(entryPath, stat.isDirectory() || (stat.mode & 0o100) !== 0 ? 0o755 : 0o644);
  }
}
