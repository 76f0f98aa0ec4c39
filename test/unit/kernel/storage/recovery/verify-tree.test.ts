/** Tests that each comparison of a tree with its index notices every kind of difference that it is meant to. */
import { expect, test } from "vitest";
import { isDurableImage } from "../../../../../kernel/storage/commit/sync-tree.ts";
import type { FileStat } from "../../../../../kernel/storage/io/syscall-types.ts";
import {
  differenceSinceWrite,
  treeMatchesImage,
} from "../../../../../kernel/storage/recovery/verify-tree.ts";
import {
  atPath,
  BASE,
  chmodPath,
  deletePath,
  deployTree,
  failAt,
  LIVE,
  manyFiles,
  overwritePath,
  putPath,
  runForCode,
  stageTree,
  withStatus,
  type WorldEdit,
} from "../path-fixtures.ts";
import { mustRun, PATH } from "../storage-fixtures.ts";

const TREE = { "d/file": "old", "d/link": { to: "file" }, top: "top" };
const [FILE, LINK] = [`${LIVE}/d/file`, `${LIVE}/d/link`];

test.each<[string, WorldEdit, string | null, string[], string[], boolean]>([
  ["no change", () => {}, null, [], [], false],
  ["other content", (w) => overwritePath(w, FILE, "new"), null, ["/d/file"], [], true],
  ["another size", (w) => overwritePath(w, FILE, "older"), "/d/file differs", ["/d/file"], [], true],
  ["another mode", (w) => chmodPath(w, FILE, 0o600), "/d/file differs", ["/d/file"], [], false],
  ["a directory for a file", (w) => putPath(w, FILE, null), "/d/file differs", ["/d/file"], [], true],
  ["a link for a file", (w) => putPath(w, FILE, { to: "old" }), "/d/file differs", ["/d/file"], [], true],
  ["a file for a link", (w) => putPath(w, LINK, "file"), "/d/link differs", ["/d/link"], [], true],
  ["another target", (w) => putPath(w, LINK, { to: "x" }), "/d/link differs", ["/d/link"], [], true],
  ["a deleted file", (w) => deletePath(w, FILE), "/d/ is missing an entry: file", ["/d/file"], [], false],
  ["a deleted directory", (w) => deletePath(w, `${LIVE}/d`), "/ is missing an entry: d", ["/d/"], [], false],
  ["an added file", (w) => putPath(w, `${LIVE}/d/x`, "x"), "/d/x is not in the index", [], ["/d/x"], true],
])(
  "the scrub, the hook check, recovery and a repair classify %s",
  (_, edit, wrong, files, others, isPreserved) => {
    const { world, place, image, index } = deployTree(TREE);
    edit(world);
    expect(mustRun(world, "shape", { kind: "scrub_shape", place, image }).wrong).toBe(wrong);
    expect(
      mustRun(world, "written", { kind: "find_written", place, image, stage: null, since: 0 }),
    ).toMatchObject({ files, others });
    for (const matches of [treeMatchesImage, isDurableImage])
      expect(atPath(world, LIVE, (dir, name) => matches(dir, name, index))).toBe(
        files.length + others.length === 0,
      );
    expect(mustRun(world, "done", stageTree(world, TREE)).foreign).toBe(
      isPreserved ? ".tmp.foreign.app.s2" : undefined,
    );
  },
);

test.each<[Partial<FileStat>, boolean]>([
  [{}, false],
  [{ changedMs: 100 }, false],
  [{ modifiedMs: 100 }, false],
  [{ changedMs: 100, modifiedMs: 100 }, true],
  [{ changedMs: 100, modifiedMs: 1.5 }, true],
  [{ kind: "other" }, true],
  [{ size: 4 }, true],
  [{ mode: 0o600 }, true],
])("after a hook that started at 100, an edited file with %j is noticed: %s", (fields, isNoticed) => {
  const { world, place, image } = deployTree(TREE);
  overwritePath(world, FILE, "new");
  const view = withStatus(world, FILE, { changedMs: 99, modifiedMs: 99, ...fields });
  const { files } = mustRun(view, "written", { kind: "find_written", place, image, stage: null, since: 100 });
  expect(files).toEqual(isNoticed ? ["/d/file"] : []);
});

test.each([
  [9, 9, 10],
  [10, 10, 0],
  [12, 10, 0],
])("of %i modified and 12 added files, the hook check reports %i and %i", (count, ...reported) => {
  const { world, place, image } = deployTree({ ...manyFiles(13), d: null });
  for (const name of Object.keys({ ...manyFiles(count), ...manyFiles(6, "x"), ...manyFiles(6, "d/x") }))
    putPath(world, `${LIVE}/${name}`, "edited");
  if (count >= 10) deletePath(world, `${LIVE}/d`);
  const { files, others } = mustRun(world, "written", {
    kind: "find_written",
    place,
    image,
    stage: null,
    since: 0,
  });
  expect([files.length, others.length]).toEqual(reported);
});

test.each<[Partial<FileStat>, number, boolean]>([
  [{}, 5, true],
  [{}, 6, false],
  [{ modified: 0 }, 0, false],
  [{ hasHoles: true }, 5, false],
  [{ size: 2 }, 5, false],
  [{ mode: 0o600 }, 5, false],
  [{ kind: "other" }, 5, false],
])(
  "a file with mtime 5 and %j that was written at %i is trusted without a read: %s",
  (fields, time, isTrusted) => {
    const { world, index } = deployTree();
    overwritePath(world, `${LIVE}/file`, "rot");
    const view = withStatus(world, `${LIVE}/file`, { modified: 5, ...fields });
    const difference = atPath(view, `${LIVE}/-`, (dir) =>
      differenceSinceWrite(dir, index, Uint32Array.of(0, time), { settled: null }),
    );
    expect(difference).toBe(isTrusted ? null : "/file differs");
  },
);

test.each([`sync ${FILE}`, `sync ${LIVE}/d`, `sync ${LIVE}`, `check_written ${FILE}`])(
  "a tree is not durable when `%s` fails",
  (pattern) => {
    const { world, index } = deployTree(TREE);
    expect(atPath(failAt(world, pattern), LIVE, (dir, name) => isDurableImage(dir, name, index))).toBe(false);
  },
);

test("a permission error is not mistaken for a difference", () => {
  const { world, place, image, index } = deployTree(TREE);
  const view = failAt(world, `open_directory ${LIVE}/d`, "not_permitted");
  expect(() => atPath(view, LIVE, (dir, name) => isDurableImage(dir, name, index))).toThrow("injected");
  expect(runForCode(view, { kind: "scrub_shape", place, image })).toBe("not_permitted");
  expect(runForCode(view, { kind: "find_written", place, image, stage: null, since: 0 })).toBe(
    "not_permitted",
  );
});

test.each([`open_directory ${BASE}`, `stat_name ${LIVE}`])(
  "the search for deleted trees keeps its last result when `%s` fails",
  (pattern) => {
    const { world, place, image } = deployTree();
    for (const isMissing of [true, false]) {
      const request = {
        kind: "find_deleted",
        root: place.root,
        trees: [{ path: PATH, image, isMissing }],
        changedSince: null,
      } as const;
      expect(mustRun(failAt(world, pattern), "deleted", request).paths).toEqual(isMissing ? [PATH] : []);
      expect(mustRun(failAt(world, pattern, "missing"), "deleted", request).paths).toEqual([PATH]);
      expect(mustRun(world, "deleted", request).paths).toEqual([]);
    }
  },
);
