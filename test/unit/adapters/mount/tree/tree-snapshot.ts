/** Helpers that read a mount's whole tree through the same calls that FUSE requests use. */
import { expect } from "vitest";
import { isDeepStrictEqual } from "node:util";
import {
  type InodeAttributes,
  type Ino,
  ROOT_INO,
} from "../../../../../adapters/mount/file-system-interface.ts";
import type { OverlayTree } from "../../../../../adapters/mount/tree/overlay-tree.ts";
import type { FixtureEntry } from "../../client/blocks/in-memory-version.ts";
import { type FixtureDirectory, type FileMetadata, normaliseMetadata } from "./reference-directory.ts";

/** Like `toEqual`, but tries Node's `isDeepStrictEqual` first, which is ten times faster. */
export function expectEqual(found: unknown, expected: unknown): void {
  if (!isDeepStrictEqual(found, expected)) expect(found).toEqual(expected);
}

export function readTreeFile(tree: OverlayTree, ino: Ino): string {
  const pieces = tree.read(ino, 0, 1_000);
  if (pieces instanceof Promise) throw new Error("in-memory versions are read synchronously");
  return Buffer.concat(pieces).toString("latin1");
}

export function readTree(tree: OverlayTree, directory: Ino): FixtureDirectory {
  return Object.fromEntries(
    tree.list(directory).map(({ name, attributes }): [string, FixtureEntry] => {
      expectEqual(tree.find(directory, name), attributes);
      const { ino, kind, mode: bits } = attributes;
      if (kind === "directory") return [name, { directory: readTree(tree, ino) }];
      if (kind === "link") return [name, { target: tree.targetOf(ino) }];
      const bytes = readTreeFile(tree, ino);
      expectEqual(bytes.length, attributes.size);
      return [name, { bytes, executable: (bits & 0o100) !== 0 }];
    }),
  );
}

type TreeEntry = { readonly path: string; readonly attributes: InodeAttributes };

function listEntries(tree: OverlayTree, directory: Ino, parentPath = ""): readonly TreeEntry[] {
  return tree.list(directory).flatMap(({ name, attributes }) => {
    const path = `${parentPath}/${name}`;
    const inner = attributes.kind === "directory" ? listEntries(tree, attributes.ino, path) : [];
    return [{ path, attributes }, ...inner];
  });
}

export function readTreeMetadata(tree: OverlayTree): readonly FileMetadata[] {
  return normaliseMetadata(
    listEntries(tree, ROOT_INO).map(({ path, attributes }) => ({ path, ...attributes })),
  );
}

export function pathOfInode(tree: OverlayTree, ino: Ino): string | undefined {
  return listEntries(tree, ROOT_INO).find(({ attributes }) => attributes.ino === ino)?.path;
}

export function readTreeTimes(tree: OverlayTree): readonly string[] {
  return listEntries(tree, ROOT_INO).map(({ path, attributes }) => `${path} ${attributes.modifiedNs}`);
}
