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
    const ancestors = paths.filter((each) => path.startsWith(`${each}/`));
    const parent = ancestors.at(-1);
    return {
      path,
      depth: ancestors.length,
      name: parent === undefined ? path : path.slice(parent.length + 1),
      kind,
      bytes: bytes === undefined ? null : Number(bytes),
      durability: durability as Durability,
      change: current === undefined ? "gone" : old === undefined ? "new" : old === current ? null : "changed",
    };
  });
}

/** Compares paths component by component, so that `a/x` sorts before `a.y`. */
function comparePaths(a: string, b: string): number {
  const [left, right] = [a.replaceAll("/", "\0"), b.replaceAll("/", "\0")];
  return left < right ? -1 : left > right ? 1 : 0;
}
