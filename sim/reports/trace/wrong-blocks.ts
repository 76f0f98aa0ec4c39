/** Finds the files that differ from a signed image, and describes the first wrong block of each. */
import { equalBytes } from "../../../kernel/core/base/text.ts";
import type { Signature } from "../../model/facts.ts";
import type { Model } from "../../model/model.ts";
import { describeTreeDifference } from "../../runner/observation/tree-difference.ts";
import type { SimDisk, TreeEntry } from "../../world/disk/disk.ts";
import { FILE_CHUNK_BYTES } from "../../world/disk/state/file-bytes.ts";
import type { Subtree } from "../../world/disk/state/subtree-cache.ts";
import { type DiskHistory, displayPath } from "./disk-history.ts";

/** A file that should equal the entry `name` of a signed image. `location` is its path for the reader. */
export type WrongFile = {
  readonly location: string;
  readonly name: string;
  readonly file: Extract<TreeEntry, { kind: "file" }>;
  readonly signature: Signature;
};

/** Compares a tree with the first of these images that has the same entries, or else with the first of all. */
export function findWrongFiles(
  path: string,
  subtree: Subtree,
  signatures: readonly Signature[],
): readonly WrongFile[] {
  const comparisons = signatures.map((signature) => {
    const wrong: WrongFile[] = [];
    const otherDifference = describeTreeDifference(subtree, signature.content, (name) => {
      const file = subtree.entries.get(name);
      if (file?.kind === "file") wrong.push({ location: `${path}/${name}`, name, file, signature });
      return true;
    });
    return { wrong, hasSameEntries: otherDifference === null };
  });
  return (comparisons.find(({ hasSameEntries }) => hasSameEntries) ?? comparisons[0])?.wrong ?? [];
}

/**
 * Searches a whole disk for files with this name that equal no signed one, and pairs each with the most similar. The most
 * recently created file comes first.
 */
export function findWrongFilesNamed(model: Model, disk: SimDisk, name: string): readonly WrongFile[] {
  const signatures = [...model.signatures.values()].flat().filter((each) => bytesIn(each, name) !== null);
  const files = disk.roots().flatMap((root) =>
    [...disk.tree(root)].flatMap(([path, file]) => {
      if (file.kind !== "file" || !`/${path}`.endsWith(`/${name}`)) return [];
      const found = file.bytes;
      const [closest] = signatures
        .map((signature) => ({
          signature,
          wrong: wrongOffsets(found, bytesIn(signature, name) ?? found).length,
        }))
        .toReversed()
        .toSorted((a, b) => a.wrong - b.wrong);
      if (closest === undefined || closest.wrong === 0) return [];
      return [{ location: `${root}/${path}`, name, file, signature: closest.signature }];
    }),
  );
  return files.toSorted((a, b) => b.file.inode - a.file.inode);
}

/** Returns two sentences: what the first wrong block holds, and which call has written it. */
export function describeWrongBlock(
  model: Model,
  history: DiskHistory,
  { location, name, file, signature }: WrongFile,
): readonly [finding: string, origin: string] {
  const [found, wanted] = [file.bytes, bytesIn(signature, name) ?? new Uint8Array(0)];
  const offsets = wrongOffsets(found, wanted);
  const [offset = 0] = offsets;
  const block = Math.floor(offset / FILE_CHUNK_BYTES);
  const details = [
    `from byte ${offset}`,
    ...(found.length === wanted.length ? [] : [`the file has ${found.length} of ${wanted.length} bytes`]),
    ...(offsets.length > 1 ? [`${offsets.length} blocks are wrong`] : []),
    ...identifyBlock(model, blockOf(found, block)),
  ];
  return [
    `block ${block} of ${displayPath(location)} differs from ${model.describe(signature.path, signature)} (${details.join("; ")})`,
    `block ${block}: ${history.describeOrigin(file.inode, offset, found[offset])}`,
  ];
}

/** Recognises a misplaced or stale block, which tells a wrong offset from a wrong source. */
function identifyBlock(model: Model, bytes: Uint8Array): readonly string[] {
  if (bytes.length === 0) return [];
  if (bytes.every((byte) => byte === 0)) return ["it holds zeros"];
  for (const signature of [...model.signatures.values()].flat())
    for (const [name, entry] of signature.content)
      for (let nth = 0; entry.kind === "file" && nth * FILE_CHUNK_BYTES < entry.bytes.length; nth++)
        if (equalBytes(blockOf(entry.bytes, nth), bytes))
          return [
            `it holds block ${nth} of ${displayPath(name)} in ${model.describe(signature.path, signature)}`,
          ];
  return [];
}

/** Returns the offset of the first wrong, missing or surplus byte in each block that has one. */
function wrongOffsets(found: Uint8Array, wanted: Uint8Array): readonly number[] {
  const offsets: number[] = [];
  for (let at = 0; at < Math.max(found.length, wanted.length); at++) {
    if (found[at] === wanted[at]) continue;
    offsets.push(at);
    at += FILE_CHUNK_BYTES - 1 - (at % FILE_CHUNK_BYTES);
  }
  return offsets;
}

function blockOf(bytes: Uint8Array, nth: number): Uint8Array {
  return bytes.subarray(nth * FILE_CHUNK_BYTES, (nth + 1) * FILE_CHUNK_BYTES);
}

function bytesIn({ content }: Signature, name: string): Uint8Array | null {
  const entry = content.get(name);
  return entry?.kind === "file" ? entry.bytes : null;
}
