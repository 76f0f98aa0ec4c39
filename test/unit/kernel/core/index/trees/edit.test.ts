/** Tests index edits against a reference model over a map of paths, and checks which edits are rejected. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { applyEdits, type TreeEdit } from "../../../../../../kernel/core/index/trees/edit.ts";
import { parseIndex } from "../../../../../../kernel/core/index/format/parse.ts";
import { printIndexWithoutFooter } from "../../../../../../kernel/core/index/format/print.ts";
import { legacyRequestsOf } from "../../../../../../kernel/core/index/blocks/legacy-requests.ts";
import { printIndex } from "../../../../../support/print-index.ts";
import { pathOf } from "../../../../../../kernel/core/index/accessors.ts";
import type { ByteString } from "../../../../../../kernel/core/base/text.ts";
import { digestBytes } from "../../../../../support/reference-hashes.ts";
import { anyTree, indexOf, type TreeLeaf, type TestTree, treeOf } from "../../../tree-fixtures.ts";

/** The model's entry at a path: an original file or link, a file that an edit has put, or a directory. */
type ModelEntry = TreeLeaf | { readonly put: number; readonly executable: boolean } | "directory";
type TreeModel = Map<string, ModelEntry>;

function modelOf(tree: TestTree): TreeModel {
  const model: TreeModel = new Map<string, ModelEntry>([["", "directory"]]);
  for (const [path, leaf] of Object.entries(tree)) {
    for (let end = path.indexOf("/", 1); end > 0; end = path.indexOf("/", end + 1))
      model.set(path.slice(0, end), "directory");
    model.set(path, leaf);
  }
  return model;
}

const ancestorsOf = (path: string) =>
  path
    .split("/")
    .slice(1, -1)
    .map((_, at, parts) => `/${parts.slice(0, at + 1).join("/")}`);
const subtreeOf = (model: TreeModel, path: string) =>
  [...model.keys()].filter((each) => each === path || each.startsWith(`${path}/`));

/** Reference implementation of `applyEdits` for one edit. Returns false if the edit is invalid. */
function applyToModel(model: TreeModel, edit: TreeEdit, number: number): boolean {
  const blocked = (path: string) =>
    ancestorsOf(path).some((each) => (model.get(each) ?? "directory") !== "directory");
  const make = (path: string) => {
    for (const each of ancestorsOf(path)) model.set(each, "directory");
  };
  if (edit.kind === "put") {
    const existing = model.get(edit.path);
    if (blocked(edit.path) || existing === "directory" || (existing !== undefined && "target" in existing))
      return false;
    make(edit.path);
    model.set(edit.path, { put: number, executable: existing?.executable ?? edit.executable });
    return true;
  }
  if (edit.kind === "make_directory") {
    if (blocked(edit.path) || (model.get(edit.path) ?? "directory") !== "directory") return false;
    make(edit.path);
    model.set(edit.path, "directory");
    return true;
  }
  if (edit.kind === "remove") {
    if (!model.has(edit.path)) return false;
    for (const each of subtreeOf(model, edit.path)) model.delete(each);
    return true;
  }
  if (edit.kind === "set_exec") {
    const existing = model.get(edit.path);
    if (existing === undefined || existing === "directory" || "target" in existing) return false;
    model.set(edit.path, { ...existing, executable: edit.executable });
    return true;
  }
  const { from, to } = edit;
  if (!model.has(from) || model.has(to) || blocked(to) || to.startsWith(`${from}/`)) return false;
  make(to);
  for (const each of subtreeOf(model, from)) {
    const node = model.get(each);
    if (node !== undefined) model.set(`${to}${each.slice(from.length)}`, node);
    if (edit.kind === "rename") model.delete(each);
  }
  return true;
}

const path = fc
  .tuple(fc.constantFrom("", "a/", "d2/", "d2/e/", "a/a/"), fc.constantFrom("a", "b", "a-", "\xe9", "e"))
  .map(([directory, own]) => `/${directory}${own}` as ByteString);
const executable = fc.boolean();
const anyEdit: fc.Arbitrary<TreeEdit> = fc.oneof(
  fc.record({ kind: fc.constant("put" as const), path, executable }),
  fc.record({ kind: fc.constantFrom("make_directory" as const, "remove" as const), path }),
  fc.record({ kind: fc.constantFrom("rename" as const, "copy" as const), from: path, to: path }),
  fc.record({ kind: fc.constant("set_exec" as const), path, executable }),
);

test("`applyEdits` produces the same tree and rejects the same edits as a reference model, for any sequence of edits", async () => {
  let applied = 0;
  await fc.assert(
    fc.property(anyTree, fc.array(anyEdit, { maxLength: 6 }), (tree, candidates) => {
      const model = modelOf(tree);
      // Check that each invalid edit is rejected, then drop it so that later edits are still exercised.
      const edits: TreeEdit[] = [];
      for (const edit of candidates) {
        const before = new Map(model);
        if (applyToModel(model, edit, edits.length)) edits.push(edit);
        else {
          const rejection = applyEdits(indexOf(tree), [...edits, edit]);
          expect(rejection).toMatchObject({ ok: false, detail: String(edits.length) });
          model.clear();
          for (const [each, node] of before) model.set(each, node);
        }
      }
      const edited = applyEdits(indexOf(tree), edits);
      if (!edited.ok) throw new Error(`${edited.code} ${edited.detail}`);
      applied += edits.length;
      const { base, puts, runs: commonRanges } = edited.value;
      const wanted = [...model].filter(([, node]) => node === "directory" || !("put" in node));
      const paths = Array.from({ length: base.entryCount }, (_, at) => pathOf(base, at));
      expect(new Set(paths)).toEqual(new Set(wanted.map(([each]) => (each === "" ? "/" : each))));
      const leaves = wanted.flatMap(([each, node]) =>
        node === "directory" ? [] : [[each, zeroed(node as TreeLeaf)]],
      );
      expect(treeOf(base)).toEqual(Object.fromEntries(leaves));
      const put = [...model].flatMap(([each, node]) =>
        node !== "directory" && "put" in node ? [`${each} ${node.put} ${node.executable}`] : [],
      );
      expect(new Set(puts.map((each) => `${each.path} ${each.edit} ${each.executable}`))).toEqual(
        new Set(put),
      );
      const { text, image } = printIndex(base, digestBytes);
      expect(parseIndex(text, { image }, digestBytes)).toMatchObject({ ok: true });
      // The common ranges are only an optimisation and must not change any result.
      const older = { text: printIndex(indexOf(tree), digestBytes).text, runs: commonRanges };
      expect(printIndexWithoutFooter(base, older).body).toEqual(printIndexWithoutFooter(base).body);
      expect(legacyRequestsOf(base, indexOf(tree), commonRanges)).toEqual(
        legacyRequestsOf(base, indexOf(tree)),
      );
    }),
    { numRuns: 500 },
  );
  expect(applied).toBeGreaterThan(300);
});

/** Resets the content marker of an empty file, which has no block hash to carry it. */
function zeroed(leaf: TreeLeaf): TreeLeaf {
  return "size" in leaf && leaf.size === 0 ? { ...leaf, mark: 0 } : leaf;
}

test("leaves an index unchanged when there are no edits", () => {
  const index = indexOf({ "/a": { size: 40_000, mark: 1, executable: true }, "/d/l": { target: "x" } });
  expect(applyEdits(index, [])).toEqual({
    ok: true,
    value: { base: index, puts: [], runs: [{ before: 1, after: 1, count: 3 }] },
  });
});

const TREE: TestTree = {
  "/a": { size: 5, mark: 1, executable: false },
  "/d/b": { size: 5, mark: 1, executable: false },
  "/l": { target: "a" },
};
const bytePath = (text: string) => text as ByteString;

test.each(["/copy/b", "/d/b"])(
  "after a directory is copied within an index, removing %s does not affect the other copy",
  (removed) => {
    const copy = { kind: "copy", from: bytePath("/d"), to: bytePath("/copy") } as const;
    const edited = applyEdits(indexOf(TREE), [copy, { kind: "remove", path: bytePath(removed) }]);
    const { [removed]: _, ...remaining }: TestTree = { ...TREE, "/copy/b": TREE["/d/b"] as TreeLeaf };
    expect(edited.ok && treeOf(edited.value.base)).toEqual(remaining);
  },
);

test.each([
  [{ kind: "remove", path: bytePath("/x") }, "no_such_entry"],
  [{ kind: "remove", path: bytePath("/a/x") }, "not_a_directory"],
  [{ kind: "put", path: bytePath("/d"), executable: false }, "is_a_directory"],
  [{ kind: "put", path: bytePath("/l"), executable: false }, "is_a_link"],
  [{ kind: "put", path: bytePath("/l/x"), executable: false }, "not_a_directory"],
  [{ kind: "rename", from: bytePath("/a"), to: bytePath("/d/b") }, "already_there"],
  [{ kind: "copy", from: bytePath("/d"), to: bytePath("/d/d") }, "into_itself"],
  [{ kind: "copy", from: bytePath("/d"), to: bytePath("/a/d") }, "not_a_directory"],
  [{ kind: "rename", from: bytePath("/d"), to: bytePath(`/${"n".repeat(256)}`) }, "path_too_long"],
  [{ kind: "set_exec", path: bytePath("/l"), executable: true }, "is_a_link"],
  [{ kind: "set_exec", path: bytePath("/d"), executable: true }, "is_a_directory"],
  [{ kind: "remove", path: bytePath("/") }, "is_the_root"],
] as const)(
  "`applyEdits` rejects the edit %j with %s and reports its position in the list of edits",
  (edit, code) => {
    const first = { kind: "make_directory", path: bytePath("/new") } as const;
    expect(applyEdits(indexOf(TREE), [first, edit])).toMatchObject({ ok: false, code, detail: "1" });
  },
);
