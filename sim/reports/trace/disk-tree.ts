/** Converts a disk snapshot into the lines of a directory tree, and marks the changes since an earlier snapshot. */
import type { Durability } from "../../world/disk/crash/durability.ts";
import type { HostSnapshot } from "../recording/snapshots.ts";

export type DiskTreeLine = {
  readonly path: string;
  readonly depth: number;
  readonly name: string;
  readonly kind: string;
  /** The file's size, or null if the entry is not a file. */
  readonly bytes: number | null;
  readonly durability: Durability;
  readonly change: "new" | "changed" | "gone" | null;
};

/** Returns the lines of the tree, sorted so that each directory is followed by its contents. */
export function buildDiskTree(before: HostSnapshot, now: HostSnapshot): readonly DiskTreeLine[] {
  const paths = [...new Set([...before.keys(), ...now.keys()])].toSorted((a, b) => comparePaths(a, b));
  return paths.map((path) => {
    const [old, current] = [before.get(path), now.get(path)];
    const [durability = "", kind = "", bytes] = (current ?? old ?? "").split(" ");
    const parent = parentOf(path, paths);
    return {
      path,
      depth: paths.filter((each) => path.startsWith(`${each}/`)).length,
      name: parent === null ? path : path.slice(parent.length + 1),
      kind,
      bytes: bytes === undefined ? null : Number(bytes),
      durability: durability as Durability,
      change: current === undefined ? "gone" : old === undefined ? "new" : old === current ? null : "changed",
    };
  });
}

function parentOf(path: string, paths: readonly string[]): string | null {
  const ancestors = paths.filter((each) => path.startsWith(`${each}/`));
  return ancestors.length === 0 ? null : ancestors.reduce((a, b) => (a.length > b.length ? a : b));
}

/** Compares paths component by component, so that `a/x` sorts before `a.y`. */
function comparePaths(a: string, b: string): number {
  const [left, right] = [a.split("/"), b.split("/")];
  for (let at = 0; at < Math.min(left.length, right.length); at++) {
    const [mine = "", theirs = ""] = [left[at], right[at]];
    if (mine !== theirs) return mine < theirs ? -1 : 1;
  }
  return left.length - right.length;
}
