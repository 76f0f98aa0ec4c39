/** Helpers that read a mount's whole tree through the same calls that FUSE requests use. */
import { expect } from "vitest";
import { isDeepStrictEqual } from "node:util";
import { type Attributes, type Ino, ROOT } from "../../../adapters/mount/file-system.ts";
import type { Tree } from "../../../adapters/mount/tree/tree.ts";
import type { Made } from "./made-version.ts";
import { type Directory, type Mark, marksOf } from "./real-directory.ts";

/** Like `toEqual`, but tries Node's `isDeepStrictEqual` first, which is ten times faster. */
export function expectEqual(found: unknown, wanted: unknown): void {
  if (!isDeepStrictEqual(found, wanted)) expect(found).toEqual(wanted);
}

export function textOf(tree: Tree, ino: Ino): string {
  const pieces = tree.read(ino, 0, 1_000);
  if (pieces instanceof Promise) throw new Error("in-memory versions are read synchronously");
  return Buffer.concat(pieces).toString("latin1");
}

export function readTree(tree: Tree, directory: Ino): Directory {
  return Object.fromEntries(
    tree.list(directory).map(({ name, attributes }): [string, Made] => {
      expectEqual(tree.find(directory, name), attributes);
      const { ino, kind, mode: bits } = attributes;
      if (kind === "directory") return [name, { directory: readTree(tree, ino) }];
      if (kind === "link") return [name, { target: tree.targetOf(ino) }];
      const bytes = textOf(tree, ino);
      expectEqual(bytes.length, attributes.size);
      return [name, { bytes, executable: (bits & 0o100) !== 0 }];
    }),
  );
}

type Found = { readonly path: string; readonly attributes: Attributes };

function entriesIn(tree: Tree, directory: Ino, above = ""): readonly Found[] {
  return tree.list(directory).flatMap(({ name, attributes }) => {
    const path = `${above}/${name}`;
    const inner = attributes.kind === "directory" ? entriesIn(tree, attributes.ino, path) : [];
    return [{ path, attributes }, ...inner];
  });
}

export function marksIn(tree: Tree): readonly Mark[] {
  return marksOf(entriesIn(tree, ROOT).map(({ path, attributes }) => ({ path, ...attributes })));
}

export function pathOfNumber(tree: Tree, ino: Ino): string | undefined {
  return entriesIn(tree, ROOT).find(({ attributes }) => attributes.ino === ino)?.path;
}

export function timesIn(tree: Tree): readonly string[] {
  return entriesIn(tree, ROOT).map(({ path, attributes }) => `${path} ${attributes.modifiedNs}`);
}
