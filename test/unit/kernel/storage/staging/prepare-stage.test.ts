/** Tests which local data the preparation of a stage accepts, and what it costs. */
import { expect, test } from "vitest";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import { BLOCK_BYTES } from "../../../../../kernel/core/index/packed.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import type { FileStat } from "../../../../../kernel/storage/io/syscall-types.ts";
import { isLinkable } from "../../../../../kernel/storage/reuse/link-file.ts";
import {
  atPath,
  chmodPath,
  deployTree,
  failAt,
  interceptCalls,
  listPath,
  LIVE,
  overwritePath,
  pathsCalled,
  putPath,
  STAGED,
  statPath,
  withStatus,
} from "../path-fixtures.ts";
import {
  mustRun,
  PATH,
  prepareStageRequest,
  sealTree,
  type StorageWorld,
  type TreeSpec,
} from "../storage-fixtures.ts";

/** Returns one block for each letter. */
const blocks = (letters: string): string => letters.replace(/./g, (letter) => letter.repeat(BLOCK_BYTES));

function setUp(before: TreeSpec, after: TreeSpec) {
  const { world, place, image } = deployTree(before);
  const { index, text } = sealTree(world, after);
  mustRun(world, "index", { kind: "store_index", image: index.image, text });
  const request = { ...prepareStageRequest(place, index.image, "s2"), sources: [{ path: PATH, image }] };
  const prepare = (view: StorageWorld, fields: Partial<DiskRequest<"prepare_stage">> = {}) =>
    mustRun(view, "stage", { ...request, ...fields });
  return { world, image, prepare };
}

test.each<[Partial<FileStat>, number]>([
  [{}, 1],
  [{ links: 59_999 }, 1],
  [{ links: 60_000 }, 0],
  [{ own: false }, 0],
  [{ mode: 0o600 }, 0],
  [{ kind: "other" }, 0],
])("an unchanged file with %j yields %i links, and is copied otherwise", (fields, links) => {
  const { world, prepare } = setUp({ a: "old" }, { a: "old" });
  const expected = {
    linkedBlocks: links,
    linkedBytes: 3 * links,
    newLinks: links,
    reusedBlocks: 1 - links,
    reusedBytes: 3 - 3 * links,
  };
  expect(prepare(withStatus(world, `${LIVE}/a`, fields))).toMatchObject(expected);
});

test.each<[Partial<FileStat>[], string, boolean]>([
  [[{ changed: "later" }], "old", true],
  [[{ changed: "later" }], "new", false],
  [[{ size: 4 }], "old", false],
  [[{ changed: "later", size: 4 }], "old", false],
  [[{ changed: "later", modifiedMs: 1 }], "old", false],
  [[{ changed: "later", mode: 0o600 }], "old", false],
  [[{ changed: "later", own: false }], "old", false],
  [[{ changed: "later" }, { modifiedMs: 1 }], "old", false],
])(
  "a file that changes by %j to %s content while it is verified is linkable: %s",
  (changes, content, expected) => {
    const { world, index } = deployTree();
    const path = `${LIVE}/file`;
    const before = statPath(world, path);
    let stats = 0;
    const view = interceptCalls(world, (label, perform) => {
      if (label !== `stat ${path}`) return perform();
      if (++stats === 2) overwritePath(world, path, content);
      return { ...before, ...changes[stats - 2] };
    });
    expect(
      atPath(view, path, (dir, name) =>
        calls.using(calls.openFile(dir, name), (file) => isLinkable(file, index, 1, null)),
      ),
    ).toBe(expected);
  },
);

test.each<[string, TreeSpec, TreeSpec, string[]]>([
  ["an unchanged file once", { a: "1", "d/b": "2" }, { a: "1", "d/b": "2" }, ["a", "d/b"]],
  ["no changed small file", { a: "1" }, { a: "22" }, []],
  ["no file without a common block", { a: blocks("ab") }, { a: blocks("cd") }, []],
  ["only the first of two equal files", { a: "1", b: "1" }, { c: "1" }, ["a"]],
  ["a file that became executable only to copy it", { a: "1" }, { a: { run: "1" } }, ["a"]],
  ["a renamed and changed file only to copy from it", { a: blocks("ab") }, { b: blocks("ac") }, ["a"]],
  ["a shortened file once", { a: blocks("ab") }, { a: blocks("b") }, ["a"]],
])("opens %s", (_, before, after, names) => {
  const { world, prepare } = setUp(before, after);
  const opened = pathsCalled(world, "open_file", (view) => prepare(view, { shiftedTails: true }));
  expect(opened.filter((path) => path.startsWith(LIVE))).toEqual(names.map((name) => `${LIVE}/${name}`));
});

test.each([
  ["open_file", "a-c", 1],
  ["read", "a-c", 1],
  ["open_file", "a-d", 0],
])("tries at most four candidates when %s fails for the files %s", (call, names, found) => {
  const content = `${blocks("a")}1`;
  const { world, prepare } = setUp(Object.fromEntries("abcde".split("").map((name) => [name, content])), {
    x: { run: content },
  });
  expect(prepare(failAt(world, `${call} ${LIVE}/[${names}]`)).reusedBlocks).toBe(2 * found);
});

test.each([
  ["abcde", 0b11111],
  ["aXcXe", 0b10101],
  ["abXXe", 0b10000],
  ["Xabcde", 0b111110],
])("copies the shifted tail of %s back to the second mismatch in a row", (letters, bitmap) => {
  const { world, prepare } = setUp({ a: `.${blocks("abcde")}` }, { a: blocks(letters) });
  expect(prepare(world).reusedBlocks).toBe(0);
  const count = bitmap.toString(2).replaceAll("0", "").length;
  expect(prepare(world, { shiftedTails: true })).toMatchObject({
    stored: Uint8Array.of(bitmap),
    reusedBlocks: count,
    reusedBytes: count * BLOCK_BYTES,
  });
  expect(prepare(world, { shiftedTails: true })).toMatchObject({
    stored: Uint8Array.of(bitmap),
    reusedBlocks: 0,
  });
});

test.each<[string, Partial<FileStat>, boolean]>([
  ["/d/a", {}, true],
  ["/d/a", { links: 2 }, true],
  ["/d/a", { own: false }, false],
  ["/d/a", { kind: "link" }, false],
  ["/d/a", { links: 2, mode: 0o600 }, false],
  ["/d/a", { links: 2, size: 4 }, false],
  ["/d/a", { mode: 0o600 }, true],
  ["/d", { own: false }, false],
  ["/d", { kind: "link" }, false],
  ["", { own: false }, false],
])("a resumed stage in which `%s` has %j keeps its file: %s", (path, fields, isKept) => {
  const { world, prepare } = setUp({}, { "d/a": "new", "d/empty": "" });
  for (const name of ["a", "empty", "extra"]) putPath(world, `${STAGED}/d/${name}`, "new");
  expect(prepare(withStatus(world, STAGED + path, fields)).stored).toEqual(Uint8Array.of(Number(isKept)));
  expect(listPath(world, `${STAGED}/d`)).toEqual(isKept ? ["a"] : []);
});

test("after a commit has begun, a resumed stage rewrites its valid unshared blocks once", () => {
  const { world, prepare } = setUp({ shared: "1" }, { a: blocks("abc"), shared: "1" });
  prepare(world);
  putPath(world, `${STAGED}/a`, blocks("aXc"));
  chmodPath(world, STAGED, 0o755);
  expect(pathsCalled(world, "write", prepare)).toEqual([`${STAGED}/a`, `${STAGED}/a`]);
  expect(pathsCalled(world, "write", prepare)).toEqual([]);
  overwritePath(world, `${LIVE}/shared`, "2");
  expect([prepare(world).stored[0], listPath(world, STAGED)]).toEqual([0b101, ["a"]]);
});

test("only a new stage inherits ages and needs space for its directories", () => {
  const { world, image, prepare } = setUp({ "d/a": "1" }, { "d/a": "1", x: "2" });
  const heritage = { present: { image, ages: new Uint8Array(3) }, spare: null };
  expect(prepare(world, { heritage })).toMatchObject({
    inherited: { ages: Uint8Array.of(0, 0, 1, 1) },
    directoryBytes: 4096,
    newInodes: 2,
    replacedBytes: 1,
  });
  const { inherited, directoryBytes, newInodes } = prepare(world, { heritage });
  expect([inherited, directoryBytes, newInodes]).toEqual([undefined, undefined, 1]);
});
