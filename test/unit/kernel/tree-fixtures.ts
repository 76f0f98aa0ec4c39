/** Fixtures for index tests: trees as plain objects, conversion to and from indexes, and a fast-check generator. */
import * as fc from "fast-check";
import {
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
  type IndexBody,
} from "../../../kernel/core/index/builder.ts";
import { entryOf, firstBlockOf } from "../../../kernel/core/index/accessors.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";

export type TreeLeaf =
  /** Every byte of the file's block hashes equals `mark`, which stands in for its content. */
  | { readonly size: number; readonly mark: number; readonly executable: boolean }
  | { readonly target: string };
/** Maps each absolute path to its file or link. Directories are implied by the paths. */
export type TestTree = Readonly<Record<string, TreeLeaf>>;

const order = (a: string, b: string) => (a < b ? -1 : 1);

/**
 * Builds the index of a tree, ordering entries independently of the code under test: files and links by name, then
 * subdirectories.
 */
export function indexOf(tree: TestTree): IndexBody {
  const builder = createBuilder("blake2b/256", 32_768);
  const marks: number[] = [];
  const write = (prefix: string): void => {
    addDirectory(builder, (prefix === "/" ? "/" : prefix.slice(0, -1)) as ByteString);
    const below = Object.keys(tree).filter((path) => path.startsWith(prefix));
    for (const path of below.filter((each) => !each.slice(prefix.length).includes("/")).toSorted(order)) {
      const leaf = tree[path];
      if (leaf === undefined) continue;
      const name = path.slice(prefix.length);
      if ("target" in leaf) addLink(builder, name as ByteString, leaf.target as ByteString);
      else {
        const first = addFile(builder, name as ByteString, leaf.executable, leaf.size);
        for (let block = first; block < builder.blockCount; block++) marks[block] = leaf.mark;
      }
    }
    const inner = below.map((path) => path.slice(prefix.length)).filter((rest) => rest.includes("/"));
    for (const directory of [...new Set(inner.map((rest) => rest.split("/")[0] ?? ""))].toSorted(order))
      write(`${prefix}${directory}/`);
  };
  write("/");
  const body = build(builder);
  for (const [block, mark] of marks.entries()) body.hashes.fill(mark, block * 32, block * 32 + 32);
  return body;
}

/** Converts an index back to a tree. Empty directories are lost. */
export function treeOf(index: IndexBody): TestTree {
  const out: Record<string, TreeLeaf> = {};
  for (let at = 0; at < index.entryCount; at++) {
    const entry = entryOf(index, at);
    if (entry.kind === "link") out[entry.path] = { target: entry.target };
    else if (entry.kind === "file") {
      const mark = entry.size === 0 ? 0 : (index.hashes[firstBlockOf(index, at) * 32] ?? 0);
      out[entry.path] = { size: entry.size, mark, executable: entry.executable };
    }
  }
  return out;
}

const names = fc.constantFrom("a", "b", "B", "a-", "\xe9");
const leaf: fc.Arbitrary<TreeLeaf> = fc.oneof(
  fc.record({
    size: fc.constantFrom(0, 1, 32_768, 40_000),
    mark: fc.integer({ min: 1, max: 3 }),
    executable: fc.boolean(),
  }),
  fc.record({ target: fc.constantFrom("x", "../y") }),
);

/** Generates a random tree. If a file and a directory have the same name, the directory is dropped. */
export const anyTree: fc.Arbitrary<TestTree> = fc
  .dictionary(
    fc
      .tuple(fc.constantFrom("", "a/", "d2/", "d2/e/"), names)
      .map(([directory, own]) => `/${directory}${own}`),
    leaf,
    { maxKeys: 8 },
  )
  .map((tree) => {
    const paths = Object.keys(tree);
    return Object.fromEntries(
      Object.entries(tree).filter(([path]) => !paths.some((other) => path.startsWith(`${other}/`))),
    );
  });

/** Returns `two` overlaid on `one`, omitting the entry of `one` at position `omitted` and any that conflict with `two`. */
export function mixTrees(one: TestTree, two: TestTree, omitted: number): TestTree {
  const conflicts = (path: string): boolean =>
    Object.keys(two).some((other) => other.startsWith(`${path}/`) || path.startsWith(`${other}/`));
  const retained = Object.entries(one).filter(([path], at) => at !== omitted && !conflicts(path));
  return { ...Object.fromEntries(retained), ...two };
}
