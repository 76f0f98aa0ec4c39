/**
 * Helpers for a real directory that serves as the reference model of a mount: it shows how Linux itself handles the
 * same operations.
 */
import * as fs from "node:fs";
import type { Made } from "./made-version.ts";

export type Directory = Readonly<Record<string, Made>>;
/** Metadata of a file. `firstPath` is the first path with the same inode, which identifies hard links. */
export type Mark = {
  readonly path: string;
  readonly mode: number;
  readonly names: number;
  readonly firstPath: string;
};

export const bytesOfPath = (...parts: readonly string[]): Buffer => Buffer.from(parts.join("/"), "latin1");

export function writeReal(folder: string, root: Directory): void {
  fs.mkdirSync(bytesOfPath(folder));
  for (const [name, each] of Object.entries(root)) {
    const own = bytesOfPath(folder, name);
    if ("directory" in each) writeReal(`${folder}/${name}`, each.directory);
    else if ("target" in each) fs.symlinkSync(Buffer.from(each.target, "latin1"), own);
    else
      fs.writeFileSync(own, Buffer.from(each.bytes as string, "latin1"), {
        mode: each.executable === true ? 0o755 : 0o644,
      });
  }
}

export function readReal(folder: string): Directory {
  const names = fs
    .readdirSync(bytesOfPath(folder), { encoding: "buffer" })
    .map((name) => name.toString("latin1"));
  return Object.fromEntries(
    names
      .toSorted((a, b) => (a < b ? -1 : 1))
      .map((name): [string, Made] => {
        const own = bytesOfPath(folder, name);
        const stat = fs.lstatSync(own);
        if (stat.isDirectory()) return [name, { directory: readReal(`${folder}/${name}`) }];
        if (stat.isSymbolicLink())
          return [name, { target: fs.readlinkSync(own, { encoding: "buffer" }).toString("latin1") }];
        return [name, { bytes: fs.readFileSync(own, "latin1"), executable: (stat.mode & 0o100) !== 0 }];
      }),
  );
}

/** Lists all paths below the directory recursively, sorted bytewise. */
export function pathsIn(folder: string): readonly Buffer[] {
  const names = fs
    .readdirSync(bytesOfPath(folder), { encoding: "buffer" })
    .map((name) => name.toString("latin1"));
  return names
    .toSorted((a, b) => (a < b ? -1 : 1))
    .flatMap((name) => {
      const path = `${folder}/${name}`;
      const own = bytesOfPath(path);
      return [own, ...(fs.lstatSync(own).isDirectory() ? pathsIn(path) : [])];
    });
}

/**
 * Replaces each inode number with the first path that has it, so that hard links can be compared across file systems.
 */
export function marksOf(
  files: readonly {
    readonly path: string;
    readonly ino: number;
    readonly mode: number;
    readonly names: number;
  }[],
): readonly Mark[] {
  const first = new Map<number, string>();
  return files.map(({ path, ino, mode, names }) => {
    const same = first.get(ino) ?? path;
    first.set(ino, same);
    return { path, mode, names, firstPath: same };
  });
}

export function marksInReal(folder: string): readonly Mark[] {
  return marksOf(
    pathsIn(folder).map((own) => {
      const { ino, mode, nlink } = fs.lstatSync(own);
      const path = own.toString("latin1").slice(folder.length);
      return { path, ino, mode: mode & 0o7777, names: fs.lstatSync(own).isDirectory() ? 1 : nlink };
    }),
  );
}

/**
 * Mimics an upload: breaks hard links into separate copies, and resets modes to those of an image.
 *
 * @param isOpen Returns true if open handles keep referring to the file at this path.
 */
export function settleReal(folder: string, isOpen: (path: string, ino: number) => boolean): void {
  for (const own of pathsIn(folder)) {
    const stat = fs.lstatSync(own);
    const isAlone = stat.isDirectory() || stat.nlink === 1;
    if (!isAlone && !isOpen(own.toString("latin1").slice(folder.length), stat.ino)) {
      const copy = `${folder}-copy`;
      if (stat.isSymbolicLink()) fs.symlinkSync(fs.readlinkSync(own, { encoding: "buffer" }), copy);
      else fs.copyFileSync(own, copy);
      fs.renameSync(copy, own);
    }
    if (stat.isSymbolicLink()) continue;
    fs.chmodSync(own, stat.isDirectory() || (stat.mode & 0o100) !== 0 ? 0o755 : 0o644);
  }
}
