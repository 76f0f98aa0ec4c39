/** Tests index edits against a reference model over a map of paths, and checks which edits are rejected. */
import fc from "fast-check";
import { expect, test } from "vitest";
import { applyEdits, type Edit } from "../../../kernel/index/edit.ts";
import { parseIndex } from "../../../kernel/index/parse.ts";
import { printUnsealed } from "../../../kernel/index/print.ts";
import { requestedOf } from "../../../kernel/index/requested.ts";
import { printIndex } from "../../print-index.ts";
import { pathOf } from "../../../kernel/index/view.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { digestBytes } from "../../digest.ts";
import { anyTree, indexOf, type Leaf, type Tree, treeOf } from "../trees.ts";

/** The model's entry at a path: an original file or link, a file that an edit has put, or a directory. */
type Node = Leaf | { readonly put: number; readonly executable: boolean } | "directory";
type World = Map<string, Node>;

function worldOf(tree: Tree): World {
  const world: World = new Map<string, Node>([["", "directory"]]);
  for (const [path, leaf] of Object.entries(tree)) {
    for (let end = path.indexOf("/", 1); end > 0; end = path.indexOf("/", end + 1))
      world.set(path.slice(0, end), "directory");
    world.set(path, leaf);
  }
  return world;
}

const above = (path: string) =>
  path
    .split("/")
    .slice(1, -1)
    .map((_, at, parts) => `/${parts.slice(0, at + 1).join("/")}`);
const below = (world: World, path: string) =>
  [...world.keys()].filter((each) => each === path || each.startsWith(`${path}/`));

/** Reference implementation of `applyEdits` for one edit. Returns false if the edit is invalid. */
function twin(world: World, edit: Edit, number: number): boolean {
  const blocked = (path: string) =>
    above(path).some((each) => (world.get(each) ?? "directory") !== "directory");
  const make = (path: string) => {
    for (const each of above(path)) world.set(each, "directory");
  };
  if (edit.kind === "put") {
    const there = world.get(edit.path);
    if (blocked(edit.path) || there === "directory" || (there !== undefined && "target" in there))
      return false;
    make(edit.path);
    world.set(edit.path, { put: number, executable: there?.executable ?? edit.executable });
    return true;
  }
  if (edit.kind === "make_directory") {
    if (blocked(edit.path) || (world.get(edit.path) ?? "directory") !== "directory") return false;
    make(edit.path);
    world.set(edit.path, "directory");
    return true;
  }
  if (edit.kind === "remove") {
    if (!world.has(edit.path)) return false;
    for (const each of below(world, edit.path)) world.delete(each);
    return true;
  }
  if (edit.kind === "set_exec") {
    const there = world.get(edit.path);
    if (there === undefined || there === "directory" || "target" in there) return false;
    world.set(edit.path, { ...there, executable: edit.executable });
    return true;
  }
  const { from, to } = edit;
  if (!world.has(from) || world.has(to) || blocked(to) || to.startsWith(`${from}/`)) return false;
  make(to);
  for (const each of below(world, from)) {
    const node = world.get(each);
    if (node !== undefined) world.set(`${to}${each.slice(from.length)}`, node);
    if (edit.kind === "rename") world.delete(each);
  }
  return true;
}

const path = fc
  .tuple(fc.constantFrom("", "a/", "d2/", "d2/e/", "a/a/"), fc.constantFrom("a", "b", "a-", "\xe9", "e"))
  .map(([folder, own]) => `/${folder}${own}` as ByteString);
const executable = fc.boolean();
const anyEdit: fc.Arbitrary<Edit> = fc.oneof(
  fc.record({ kind: fc.constant("put" as const), path, executable }),
  fc.record({ kind: fc.constantFrom("make_directory" as const, "remove" as const), path }),
  fc.record({ kind: fc.constantFrom("rename" as const, "copy" as const), from: path, to: path }),
  fc.record({ kind: fc.constant("set_exec" as const), path, executable }),
);

test("matches the reference model for any sequence of edits, and rejects the same edits", () => {
  let applied = 0;
  fc.assert(
    fc.property(anyTree, fc.array(anyEdit, { maxLength: 6 }), (tree, wished) => {
      const world = worldOf(tree);
      // Check that each invalid edit is rejected, then drop it so that later edits are still exercised.
      const edits: Edit[] = [];
      for (const edit of wished) {
        const before = new Map(world);
        if (twin(world, edit, edits.length)) edits.push(edit);
        else {
          const refused = applyEdits(indexOf(tree), [...edits, edit]);
          expect(refused).toMatchObject({ ok: false, detail: String(edits.length) });
          world.clear();
          for (const [each, node] of before) world.set(each, node);
        }
      }
      const edited = applyEdits(indexOf(tree), edits);
      if (!edited.ok) throw new Error(`${edited.code} ${edited.detail}`);
      applied += edits.length;
      const { base, puts, runs } = edited.value;
      const wanted = [...world].filter(([, node]) => node === "directory" || !("put" in node));
      const paths = Array.from({ length: base.entryCount }, (_, at) => pathOf(base, at));
      expect(new Set(paths)).toEqual(new Set(wanted.map(([each]) => (each === "" ? "/" : each))));
      const leaves = wanted.flatMap(([each, node]) =>
        node === "directory" ? [] : [[each, zeroed(node as Leaf)]],
      );
      expect(treeOf(base)).toEqual(Object.fromEntries(leaves));
      const put = [...world].flatMap(([each, node]) =>
        node !== "directory" && "put" in node ? [`${each} ${node.put} ${node.executable}`] : [],
      );
      expect(new Set(puts.map((each) => `${each.path} ${each.edit} ${each.executable}`))).toEqual(
        new Set(put),
      );
      const { text, image } = printIndex(base, digestBytes);
      expect(parseIndex(text, { image }, digestBytes)).toMatchObject({ ok: true });
      // The common ranges are only an optimisation and must not change any result.
      const older = { text: printIndex(indexOf(tree), digestBytes).text, runs };
      expect(printUnsealed(base, older).body).toEqual(printUnsealed(base).body);
      expect(requestedOf(base, indexOf(tree), runs)).toEqual(requestedOf(base, indexOf(tree)));
    }),
    { numRuns: 500 },
  );
  expect(applied).toBeGreaterThan(300);
});

/** Resets the content marker of an empty file, which has no block hash to carry it. */
function zeroed(leaf: Leaf): Leaf {
  return "size" in leaf && leaf.size === 0 ? { ...leaf, mark: 0 } : leaf;
}

test("leaves an index unchanged when there are no edits", () => {
  const index = indexOf({ "/a": { size: 40_000, mark: 1, executable: true }, "/d/l": { target: "x" } });
  expect(applyEdits(index, [])).toEqual({
    ok: true,
    value: { base: index, puts: [], runs: [{ before: 1, after: 1, count: 3 }] },
  });
});

const TREE: Tree = {
  "/a": { size: 5, mark: 1, executable: false },
  "/d/b": { size: 5, mark: 1, executable: false },
  "/l": { target: "a" },
};
const at = (text: string) => text as ByteString;

test.each(["/copy/b", "/d/b"])("edits a directory and its copy independently when %s is removed", (gone) => {
  const copy = { kind: "copy", from: at("/d"), to: at("/copy") } as const;
  const edited = applyEdits(indexOf(TREE), [copy, { kind: "remove", path: at(gone) }]);
  const { [gone]: _, ...left }: Tree = { ...TREE, "/copy/b": TREE["/d/b"] as Leaf };
  expect(edited.ok && treeOf(edited.value.base)).toEqual(left);
});

test.each([
  [{ kind: "remove", path: at("/x") }, "no_such_entry"],
  [{ kind: "remove", path: at("/a/x") }, "not_a_directory"],
  [{ kind: "put", path: at("/d"), executable: false }, "is_a_directory"],
  [{ kind: "put", path: at("/l"), executable: false }, "is_a_link"],
  [{ kind: "put", path: at("/l/x"), executable: false }, "not_a_directory"],
  [{ kind: "rename", from: at("/a"), to: at("/d/b") }, "already_there"],
  [{ kind: "copy", from: at("/d"), to: at("/d/d") }, "into_itself"],
  [{ kind: "copy", from: at("/d"), to: at("/a/d") }, "not_a_directory"],
  [{ kind: "rename", from: at("/d"), to: at(`/${"n".repeat(256)}`) }, "path_too_long"],
  [{ kind: "set_exec", path: at("/l"), executable: true }, "is_a_link"],
  [{ kind: "set_exec", path: at("/d"), executable: true }, "is_a_directory"],
  [{ kind: "remove", path: at("/") }, "is_the_root"],
] as const)("rejects %j with %s and reports its position", (edit, code) => {
  const first = { kind: "make_directory", path: at("/new") } as const;
  expect(applyEdits(indexOf(TREE), [first, edit])).toMatchObject({ ok: false, code, detail: "1" });
});
