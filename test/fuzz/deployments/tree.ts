/** A directory tree as a value, written to disk and compared with a server's copy without any code of the product. */
import {
  chmodSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";

export type FileEntry = { readonly kind: "file"; readonly bytes: Buffer; readonly isExecutable: boolean };
export type Entry =
  FileEntry | { readonly kind: "link"; readonly target: string } | { readonly kind: "directory" };

/** Entries by relative path. The parent of every entry is in the tree too. */
export type Tree = ReadonlyMap<string, Entry>;

/** Changes the directory `root` from `before` to `after`. Like an editor or a build, it touches only changed entries. */
export function writeTree(root: string, before: Tree, after: Tree): void {
  mkdirSync(root, { recursive: true });
  for (const [path, { kind }] of [...before].toSorted(byPath).toReversed())
    if (kind !== after.get(path)?.kind || (kind === "link" && before.get(path) !== after.get(path)))
      rmSync(join(root, path), { recursive: true });
  for (const [path, entry] of [...after].toSorted(byPath)) {
    if (entry === before.get(path)) continue;
    const place = join(root, path);
    if (entry.kind === "directory") mkdirSync(place, { recursive: true });
    else if (entry.kind === "link") symlinkSync(entry.target, place);
    else {
      writeFileSync(place, entry.bytes);
      chmodSync(place, entry.isExecutable ? 0o755 : 0o644);
    }
  }
}

/** Describes each difference between the directory `root` and `expected`. */
export function compareTree(root: string, expected: Tree): string[] {
  const differences: string[] = [];
  const missing = new Set(expected.keys());
  function visit(directory: string): void {
    for (const name of readdirSync(join(root, directory))) {
      const path = join(directory, name);
      const entry = expected.get(path);
      missing.delete(path);
      const difference = entry === undefined ? "is not in the source" : differenceAt(join(root, path), entry);
      if (difference !== null) differences.push(`${path} ${difference}`);
      else if (entry?.kind === "directory") visit(path);
    }
  }
  visit("");
  return [...differences, ...[...missing].map((path) => `${path} is missing`)];
}

function differenceAt(place: string, entry: Entry): string | null {
  const stat = lstatSync(place);
  const kind = stat.isFile() ? "file" : stat.isSymbolicLink() ? "link" : "directory";
  if (kind !== entry.kind) return `is a ${kind} instead of a ${entry.kind}`;
  if (entry.kind === "link") return readlinkSync(place) === entry.target ? null : "has another target";
  if (entry.kind === "directory") return null;
  if (((stat.mode & 0o100) !== 0) !== entry.isExecutable) return "has another executable bit";
  return readFileSync(place).equals(entry.bytes) ? null : "has other content";
}

function byPath([a]: readonly [string, Entry], [b]: readonly [string, Entry]): number {
  return a < b ? -1 : 1;
}
