/**
 * Draws a random set of files, directories and symbolic links, and a set of small edits to it.
 *
 * A variant number determines the entries and the edits. Each bit of a version number applies one edit, so two versions
 * of a variant differ by a few edits, in either direction. Names and link targets are built from a few short fragments,
 * so that many are prefixes of each other, and sort next to `/` or need escaping in an index.
 */
import { keyedPrng, nextUint32, type Prng, randomBelow } from "../../../../kernel/core/base/prng.ts";
import { type ByteString, byteStringOfText, concatChunks } from "../../../../kernel/core/base/text.ts";
import type { Content, ContentEntry } from "./content-types.ts";

/** No name of a fixed tree consists of these fragments, even on a file system that ignores case. */
const FRAGMENTS = ["k", "k", "lib", ".so", ".1", "0", "-", "_", " ", "\\", "\n", "~", "é", "\u{1f351}"];
const EDITS = ["modify", "modify", "modify", "delete", "replace", "move", "copy", "add"] as const;
const ENTRIES_MAX = 12;
const EDIT_BITS = 10;

type Tree = Map<string, ContentEntry>;
type EditContext = { readonly stream: Prng; readonly bytesMax: number };

const pick = <T>(stream: Prng, items: readonly T[]): T => items[randomBelow(stream, items.length)] as T;
const drawFragment = (stream: Prng): string => byteStringOfText(pick(stream, FRAGMENTS));

function drawName(stream: Prng): string {
  return Array.from({ length: 1 + randomBelow(stream, 3) }, () => drawFragment(stream)).join("");
}

function drawBytes(stream: Prng, bytesMax: number): Uint8Array {
  const length = randomBelow(stream, 1 + Math.min(bytesMax, pick(stream, [0, 2, 300, 300, 70_000])));
  const isZero = randomBelow(stream, 6) === 0;
  return new Uint8Array(length).map(() => (isZero ? 0 : nextUint32(stream)));
}

function drawEntry({ stream, bytesMax }: EditContext): ContentEntry {
  const kind = pick(stream, ["directory", "link", "file"] as const);
  if (kind === "directory") return { kind };
  if (kind === "file")
    return { kind, bytes: drawBytes(stream, bytesMax), executable: randomBelow(stream, 3) === 0 };
  const target = `${pick(stream, ["", "", "/", "../", "./k//"])}${drawName(stream)}${pick(stream, ["", ".2", "/"])}`;
  return { kind, target: target as ByteString };
}

/** Changes an entry slightly: its target or data becomes shorter or longer, or its mode or one byte changes. */
function modify(entry: ContentEntry, { stream, bytesMax }: EditContext): ContentEntry {
  if (entry.kind === "directory") return entry;
  if (entry.kind === "link") {
    const shorter = entry.target.slice(0, 1 + randomBelow(stream, entry.target.length));
    // Keep the target valid UTF-8, because not every cluster accepts other bytes.
    const isPossible = shorter !== entry.target && shorter.charCodeAt(shorter.length - 1) < 0x80;
    return { ...entry, target: (isPossible ? shorter : entry.target + drawFragment(stream)) as ByteString };
  }
  const at = randomBelow(stream, entry.bytes.length + 1);
  const added = drawBytes(stream, Math.min(bytesMax, 300));
  return pick<() => ContentEntry>(stream, [
    () => ({ ...entry, executable: !entry.executable }),
    () => ({ ...entry, bytes: entry.bytes.slice(0, at) }),
    () => ({ ...entry, bytes: entry.bytes.map((byte, nth) => (nth === at ? ~byte : byte)) }),
    () => ({ ...entry, bytes: concatChunks([entry.bytes.subarray(0, at), added, entry.bytes.subarray(at)]) }),
  ])();
}

/** Removes an entry and its descendants, and returns them by their path relative to it. */
function takeSubtree(tree: Tree, path: string): readonly (readonly [string, ContentEntry])[] {
  const taken = [...tree].filter(([each]) => each === path || each.startsWith(`${path}/`));
  for (const [each] of taken) tree.delete(each);
  return taken.map(([each, entry]) => [each.slice(path.length), entry]);
}

function drawUnusedPath(tree: Tree, stream: Prng): string {
  const parents = [...tree].flatMap(([path, { kind }]) => (kind === "directory" ? [`${path}/`] : []));
  let path = pick(stream, ["", ...parents]) + drawName(stream);
  while (tree.has(path)) path += drawFragment(stream);
  return path;
}

/** Applies one edit: the entry is modified, deleted, replaced, moved or copied, or a new entry is added. */
function applyEdit(tree: Tree, path: string, context: EditContext): void {
  const { stream } = context;
  const edit = pick(stream, EDITS);
  const entry = tree.get(path);
  if (entry === undefined || edit === "add") tree.set(drawUnusedPath(tree, stream), drawEntry(context));
  else if (edit === "modify") tree.set(path, modify(entry, context));
  else if (edit === "copy") tree.set(drawUnusedPath(tree, stream), entry);
  else {
    const subtree = takeSubtree(tree, path);
    if (edit === "replace") tree.set(path, drawEntry(context));
    const to = drawUnusedPath(tree, stream);
    if (edit === "move") for (const [below, each] of subtree) tree.set(to + below, each);
  }
}

export function drawnEntriesOf(variant: number, version: number, bytesMax: number): Content {
  const tree: Tree = new Map();
  const stream = keyedPrng("drawn", String(variant));
  for (let count = 1 + randomBelow(stream, ENTRIES_MAX); count > 0; count--)
    tree.set(drawUnusedPath(tree, stream), drawEntry({ stream, bytesMax }));
  const paths = [...tree.keys()];
  for (let bit = 0; bit < EDIT_BITS; bit++) {
    const edit = { stream: keyedPrng("drawn", String(variant), String(bit)), bytesMax };
    if ((version & (1 << bit)) !== 0) applyEdit(tree, pick(edit.stream, paths), edit);
  }
  return tree;
}
