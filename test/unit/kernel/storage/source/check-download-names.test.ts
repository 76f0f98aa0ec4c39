/** Tests which names a client tries on its file system before a download, and how it reports a rejection. */
import { expect, test } from "vitest";
import { byteStringOfText } from "../../../../../kernel/core/base/text.ts";
import type { FsValue } from "../../../../../kernel/storage/io/syscall-types.ts";
import { failAt, interceptCalls, listPath, putPath, runForCode } from "../path-fixtures.ts";
import {
  createSimWorld,
  mustRun,
  runDiskRequest,
  sealTree,
  type TreeSpec,
  withCallObserver,
} from "../storage-fixtures.ts";

function setUp(tree: TreeSpec) {
  const world = createSimWorld("weak");
  const { index } = sealTree(world, tree);
  return {
    world,
    request: { kind: "check_copy", root: world.roots.images, name: "out", stage: "c", index } as const,
  };
}

test.each([
  [["plain", "console", "中"], []],
  [
    ["a:", "b:", "c?", "d.", "nul.txt"],
    ["a:", "c?", "d.", "nul.txt"],
  ],
  [
    ["aé", "bü", "cй"],
    ["aé", "cй"],
  ],
  [
    ["-x", "PROGRA~1", "other", "programs"],
    ["-x", "programs", "PROGRA~1"],
  ],
])("of the names %j, tries one example of each feature", (names, examples) => {
  const { world, request } = setUp(
    Object.fromEntries(names.map((name) => [byteStringOfText(`d/${name}`), ""])),
  );
  const created: string[] = [];
  mustRun(
    withCallObserver(world, (call) => {
      if (call.call === "create_file" || call.call === "make_directory") created.push(call.name);
    }),
    "done",
    request,
  );
  expect(created).toEqual(
    examples.length === 0 ? [] : [".tmp.probe.c.names", ...examples.map(byteStringOfText)],
  );
  expect(listPath(world, "/images")).toEqual([]);
});

test("tries one symbolic link for each feature of a target", () => {
  const { world, request } = setUp(
    Object.fromEntries(["a", "../b", "./c", "/d", "e//f", "g:"].map((to, nth) => [nth, { to }])),
  );
  const targets: string[] = [];
  mustRun(
    withCallObserver(world, (call) => call.call === "make_link" && targets.push(call.target)),
    "done",
    request,
  );
  expect(targets).toEqual(["a", "/d", "g:"]);
});

test.each<[string, TreeSpec, string, string, unknown]>([
  ["/a:", { "a:": "" }, "create_file", "list ", []],
  ["the symbolic link /l -> t", { l: { to: "t" } }, "make_link", "read_link ", "T"],
])(
  "reports that %s is rejected or altered, but does not blame it for a full disk",
  (subject, tree, create, read, altered) => {
    const { world, request } = setUp(tree);
    const conflict = (text: string) => ({ ok: false, code: "index_conflict", detail: `${subject} ${text}` });
    expect(runDiskRequest(failAt(world, `${create} .*`, "unsupported"), request)).toEqual(
      conflict("cannot be created: injected"),
    );
    expect(runForCode(failAt(world, `${create} .*`, "no_space"), request)).toBe("no_space");
    const altering = interceptCalls(world, (label, perform) =>
      label.startsWith(read) ? (altered as FsValue) : perform(),
    );
    expect(runDiskRequest(altering, request)).toEqual(conflict("would be stored in another form"));
  },
);

test("a download marks its links to directories for Windows, and never replaces its destination", () => {
  const { world, request } = setUp({ a: { to: "d" }, b: { to: "f" }, d: null, f: "" });
  putPath(world, "/images/out", null);
  const marks: unknown[] = [];
  const view = withCallObserver(world, (call) => call.call === "make_link" && marks.push(call.isDirectory));
  expect(runForCode(view, { ...request, kind: "finish_copy" })).toBe("already_exists");
  mustRun(world, "done", { ...request, kind: "drop_copy" });
  expect([marks, listPath(world, "/images")]).toEqual([[true, undefined], ["out"]]);
});
