/**
 * Tests the three-way merge of trees against algebraic laws and a reference implementation that merges path by path.
 *
 * @module-tag full
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { IndexBody } from "../../../../../../kernel/core/index/builder.ts";
import { applyEdits, type TreeEdit } from "../../../../../../kernel/core/index/trees/edit.ts";
import { mergeTrees } from "../../../../../../kernel/core/index/trees/three-way-merge.ts";
import { parseIndex } from "../../../../../../kernel/core/index/format/parse.ts";
import { pathOf } from "../../../../../../kernel/core/index/accessors.ts";
import type { ByteString } from "../../../../../../kernel/core/base/text.ts";
import { digestBytes } from "../../../../../support/reference-hashes.ts";
import { printIndex } from "../../../../../support/print-index.ts";
import { anyTree, indexOf, type TreeLeaf, type TestTree, treeOf } from "../../../tree-fixtures.ts";

/** Generates the index of a random tree that may contain empty directories. */
const anyIndex: fc.Arbitrary<IndexBody> = fc
  .tuple(anyTree, fc.subarray(["/a", "/d2", "/d2/e", "/d2/e/a", "/e"]))
  .map(([tree, directories]) => {
    let index = indexOf(tree);
    for (const path of directories) {
      const edit: TreeEdit = { kind: "make_directory", path: path as ByteString };
      const edited = applyEdits(index, [edit]);
      if (edited.ok) index = edited.value.base; // The edit fails if a file has that path.
    }
    return index;
  });

/** Generates a base tree and two modified versions that keep most of its entries. */
const anyVersions = fc
  .tuple(anyTree, fc.tuple(anyTree, anyTree), fc.iterator(fc.nat(9)))
  .map(([base, changes, draws]) => {
    const next = (): number => draws.next().value ?? 0;
    return [base, ...changes.map((change) => mutateTree(base, change, next))].map(indexOf);
  }) as fc.Arbitrary<[IndexBody, IndexBody, IndexBody]>;

function mutateTree(base: TestTree, change: TestTree, next: () => number): TestTree {
  const retained = Object.entries(base).filter(() => next() > 1);
  const switched = retained.map(([path, leaf]): [string, TreeLeaf] =>
    "size" in leaf && next() === 0 ? [path, { ...leaf, executable: !leaf.executable }] : [path, leaf],
  );
  const added = Object.entries(change).filter(() => next() > 6);
  const paths = added.map(([path]) => path);
  const overlaps = (path: string): boolean =>
    paths.some((other) => other.startsWith(`${path}/`) || path.startsWith(`${other}/`));
  return Object.fromEntries([...switched.filter(([path]) => !overlaps(path)), ...added]);
}

const anyMergeInput = fc.oneof(anyVersions, fc.tuple(anyIndex, anyIndex, anyIndex));

type TreeModel = ReadonlyMap<string, TreeLeaf | "directory">;

function modelOf(index: IndexBody): TreeModel {
  const leaves = treeOf(index);
  const paths = Array.from({ length: index.entryCount }, (_, at) => pathOf(index, at));
  return new Map(paths.map((path) => [path, leaves[path] ?? "directory"]));
}

/** Reference merge for one path. Returns undefined if the path is absent from the result, or null on a conflict. */
function mergeEntry(
  before: TreeLeaf | "directory" | undefined,
  own: TreeLeaf | "directory" | undefined,
  theirs: TreeLeaf | "directory" | undefined,
): TreeLeaf | "directory" | undefined | null {
  const mergeValue = <T>(a: T, b: T, c: T): T | null => {
    const [was, one, other] = [a, b, c].map((each) => JSON.stringify(each));
    if (one === other || other === was) return b;
    return one === was ? c : null;
  };
  const whole = mergeValue(before, own, theirs);
  if (whole !== null) return whole;
  const files = [before, own, theirs].flatMap((each) =>
    typeof each === "object" && "size" in each ? [each] : [],
  );
  const [a, b, c] = files;
  if (a === undefined || b === undefined || c === undefined) return null;
  const content = mergeValue<readonly number[]>([a.size, a.mark], [b.size, b.mark], [c.size, c.mark]);
  const executable = mergeValue<boolean>(a.executable, b.executable, c.executable);
  if (content === null || executable === null) return null;
  const [size = 0, contentId = 0] = content;
  return { size, mark: contentId, executable };
}

function referenceMerge(base: TreeModel, own: TreeModel, theirs: TreeModel): TreeModel | Set<string> {
  const out = new Map<string, TreeLeaf | "directory">();
  const conflicts = new Set<string>();
  for (const path of new Set([...base.keys(), ...own.keys(), ...theirs.keys()])) {
    const found = mergeEntry(base.get(path), own.get(path), theirs.get(path));
    if (found === null) conflicts.add(path);
    else if (found !== undefined) out.set(path, found);
  }
  for (const path of out.keys()) {
    const parent = path.slice(0, path.lastIndexOf("/")) || "/";
    if (out.get(parent) !== "directory") conflicts.add(parent);
  }
  return conflicts.size > 0 ? conflicts : out;
}

test("the three-way tree merge produces the same tree or conflicts as a reference implementation that merges path by path", async () => {
  const seen = { merged: 0, conflicts: 0, both: 0 };
  await fc.assert(
    fc.property(anyMergeInput, ([base, own, theirs]) => {
      const result = mergeTrees(base, own, theirs);
      const wanted = referenceMerge(modelOf(base), modelOf(own), modelOf(theirs));
      if (!result.ok) {
        seen.conflicts += 1;
        expect(new Set(result.conflicts)).toEqual(wanted);
        expect(result.conflicts.length).toBe(new Set(result.conflicts).size);
        return;
      }
      seen.merged += 1;
      expect(modelOf(result.tree)).toEqual(wanted);
      const { text, image } = printIndex(result.tree, digestBytes);
      expect(parseIndex(text, { image }, digestBytes)).toMatchObject({ ok: true });
      const images = [base, own, theirs].map((each) => printIndex(each, digestBytes).image);
      if (!images.includes(image)) seen.both += 1;
    }),
    { numRuns: 3_000 },
  );
  expect(seen.merged).toBeGreaterThan(500);
  expect(seen.conflicts).toBeGreaterThan(500);
  expect(seen.both).toBeGreaterThan(200);
});

test("the three-way tree merge gives the same result when the local and remote sides are swapped", async () => {
  await fc.assert(
    fc.property(anyMergeInput, ([base, own, theirs]) => {
      expect(mergeTrees(base, own, theirs)).toEqual(mergeTrees(base, theirs, own));
    }),
    { numRuns: 500 },
  );
});

test("the three-way tree merge returns the changed tree when only one side changed or both made the same change", async () => {
  await fc.assert(
    fc.property(anyMergeInput, ([base, own]) => {
      expect(mergeTrees(base, base, own)).toEqual({ ok: true, tree: own });
      expect(mergeTrees(base, own, base)).toEqual({ ok: true, tree: own });
      expect(mergeTrees(base, own, own)).toEqual({ ok: true, tree: own });
    }),
    { numRuns: 500 },
  );
});

const file = (contentId: number, executable = false): TreeLeaf => ({ size: 5, mark: contentId, executable });

test.each<[string, TestTree, TestTree, TestTree, readonly string[]]>([
  ["different content changes", { "/a": file(1) }, { "/a": file(2) }, { "/a": file(3) }, ["/a"]],
  [
    "a file that one side removed and the other changed",
    { "/a": file(1), "/b": file(1) },
    { "/b": file(1) },
    { "/a": file(2) },
    ["/a"],
  ],
  [
    "different link targets",
    { "/l": { target: "a" } },
    { "/l": { target: "b" } },
    { "/l": { target: "c" } },
    ["/l"],
  ],
  ["a file and a link at the same path", {}, { "/a": file(1) }, { "/a": { target: "b" } }, ["/a"]],
  ["new files with different exec bits", {}, { "/a": file(1) }, { "/a": file(1, true) }, ["/a"]],
  ["a file and a directory at the same path", {}, { "/a": file(1) }, { "/a/b": file(1) }, ["/a"]],
  [
    "a new file in a removed directory",
    { "/d/a": file(1) },
    {},
    { "/d/a": file(1), "/d/b": file(1) },
    ["/d"],
  ],
])("the three-way tree merge reports a conflict for %s", (_, base, own, theirs, conflicts) => {
  expect(mergeTrees(indexOf(base), indexOf(own), indexOf(theirs))).toEqual({ ok: false, conflicts });
});

test("combines a content change from one side with an exec bit change from the other", () => {
  const [base, own, theirs] = [file(1), file(2), file(1, true)].map((leaf) => indexOf({ "/a": leaf }));
  if (base === undefined || own === undefined || theirs === undefined)
    throw new Error("expected three trees");
  expect(mergeTrees(base, own, theirs)).toEqual({ ok: true, tree: indexOf({ "/a": file(2, true) }) });
});

const indexesOf = (trees: readonly TestTree[]): readonly IndexBody[] => trees.map(indexOf);

test("the three-way tree merge does not mistake our own earlier upload for a remote change", async () => {
  await fc.assert(
    fc.property(anyMergeInput, anyIndex, ([base, sent, own], theirs) => {
      for (const wasCommitted of [false, true])
        expect(mergeTrees(base, own, sent, [{ tree: sent, wasCommitted }])).toEqual({ ok: true, tree: own });
      expect(mergeTrees(base, own, base, [{ tree: sent, wasCommitted: false }])).toEqual({
        ok: true,
        tree: own,
      });
      // Others have built on our upload, and nothing has changed locally since.
      const after = mergeTrees(base, sent, theirs, [{ tree: sent, wasCommitted: true }]);
      expect(after).toEqual({ ok: true, tree: theirs });
    }),
    { numRuns: 500 },
  );
});

test.each<[string, boolean, readonly string[]]>([
  ["others changed it after our upload arrived", true, []],
  ["others changed it and our upload never arrived", false, ["/a"]],
])(
  "a remote change to a file that we uploaded earlier conflicts only if our upload may not have been committed: %s",
  (_, wasCommitted, conflicts) => {
    const [base, sent, theirs] = indexesOf([{ "/a": file(1) }, { "/a": file(2) }, { "/a": file(3) }]);
    if (base === undefined || sent === undefined || theirs === undefined)
      throw new Error("expected three trees");
    const mergeEntry = mergeTrees(base, sent, theirs, [{ tree: sent, wasCommitted }]);
    expect(mergeEntry).toEqual(conflicts.length > 0 ? { ok: false, conflicts } : { ok: true, tree: theirs });
  },
);

test("the three-way tree merge uses our earlier upload as its base when the remote tree equals that upload", () => {
  const [base, first, second, own] = indexesOf([1, 2, 3, 4].map((contentId) => ({ "/a": file(contentId) })));
  if (base === undefined || first === undefined || second === undefined || own === undefined)
    throw new Error("expected four trees");
  for (const theirs of [base, first, second])
    expect(
      mergeTrees(base, own, theirs, [
        { tree: second, wasCommitted: false },
        { tree: first, wasCommitted: theirs !== base },
      ]),
    ).toEqual({ ok: true, tree: own });
});
