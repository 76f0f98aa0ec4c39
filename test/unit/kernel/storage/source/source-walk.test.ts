/** Tests the warnings, errors and exclusions of a source walk, and the changes that its verification must notice. */
import { expect, test } from "vitest";
import { pathOf } from "../../../../../kernel/core/index/accessors.ts";
import { DEPTH_MAX } from "../../../../../kernel/core/index/limits.ts";
import { runRoutine } from "../../../../../kernel/storage/io/interpreter.ts";
import type { FileStat, FsCode, RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import { lookupIn, resolveLink } from "../../../../../kernel/storage/source/link-resolution.ts";
import {
  readScanCache,
  SCAN_CACHE_BYTES_MAX,
  writeScanCache,
} from "../../../../../kernel/storage/source/scan-cache-file.ts";
import { RACY, REMOTE } from "../../../../../kernel/storage/source/stat-fingerprints.ts";
import {
  chmodPath,
  deletePath,
  deployTree,
  failAt,
  interceptCalls,
  listPath,
  overwritePath,
  putPath,
  runForCode,
  withStatus,
  type WorldEdit,
} from "../path-fixtures.ts";
import {
  createSimWorld,
  fileName,
  mustRun,
  populateTree,
  runDiskRequest,
  sealSource,
  type SimStorageWorld,
  type StorageWorld,
  type TreeSpec,
  withFailingCalls,
} from "../storage-fixtures.ts";

const root = "/source" as RootName;
const WALK = { kind: "walk", root, rules: { files: [], overrides: [] } } as const;

function sourceWith(tree: TreeSpec): SimStorageWorld {
  const world = createSimWorld("weak");
  populateTree(world, root, tree);
  return world;
}

test.each([
  [0o755, 0o644, [], []],
  [0o755, 0o640, ["/d/e/f"], []],
  [0o754, 0o600, ["/d"], []],
  [0o751, 0o644, ["/d"], []],
  [0o755, 0o4755, [], ["/d/e/f"]],
  [0o755, 0o2755, [], ["/d/e/f"]],
  [0o755, 0o4644, [], []],
  [0o755, 0o755, [], []],
])(
  "warns of the topmost private entry and of privileged executables: case %#",
  (directory, file, closed, privileged) => {
    const world = sourceWith({ "d/e/f": "1" });
    chmodPath(world, "/source/d", directory);
    chmodPath(world, "/source/d/e/f", file);
    expect(mustRun(world, "tree", WALK)).toMatchObject({ closed, privileged, skipped: [] });
    expect(mustRun(withStatus(world, root, { mode: 0o750 }), "tree", WALK).closed[0]).toBe("/");
  },
);

test.each<[string, FsCode, string, string]>([
  ["open_directory .*", "is_a_link", "source_changed", "/d"],
  ["open_directory .*", "unsupported", "unsupported", "open_directory: injected at /d"],
  ["read_link .*", "unsupported", "source_changed", "/link"],
  ["read_link .*", "io", "io", "read_link: injected at /link"],
  ["stat_name .*", "missing", "source_changed", "/.ciruelaignore"],
  ["open_file .*", "missing", "source_changed", "/.ciruelaignore"],
  ["open_file .*", "io", "ignore_file", "/.ciruelaignore cannot be read (io): check its permissions"],
])("a walk in which `%s` fails with %s returns %s", (pattern, cause, code, detail) => {
  const world = sourceWith({ ".ciruelaignore": "x", d: null, link: { to: "d" } });
  expect(runDiskRequest(failAt(world, pattern, cause), WALK)).toEqual({ ok: false, code, detail });
});

test.each([
  ["file", { value: { exclusions: { excluded: ["/secret"] } } }],
  ["directory", { value: { exclusions: { excluded: [] } } }],
  ["link", { detail: "/.ciruelaignore is a symbolic link: replace it with a copy of its target" }],
  ["other", { detail: "/.ciruelaignore is not a regular file: remove it" }],
] as const)("only a regular file is read as an ignore file: %s", (kind, result) => {
  const world = sourceWith({ ".ciruelaignore": "secret", secret: "1" });
  expect(runDiskRequest(withStatus(world, "/source/.ciruelaignore", { kind }), WALK)).toMatchObject(result);
});

test.each([
  ["at the size limit", "#".repeat(256 * 1024), "fine"],
  ["above the size limit", "#".repeat(256 * 1024 + 1), "ignore_file"],
  ["with a null byte", "a\0", "ignore_file"],
  ["with a UTF-16 mark", "\xff\xfea", "ignore_file"],
])("an ignore file must be text of at most 256 KiB: %s", (_, text, code) => {
  expect(runForCode(sourceWith({ ".ciruelaignore": text }), WALK)).toBe(code);
});

test.each([
  ["io", "x", "fine"],
  ["io", "x/", "io"],
  ["io", "x\n!x/", "io"],
  ["missing", "x/", "fine"],
  ["missing", "x\n!x/", "fine"],
  ["missing", "y/", "source_changed"],
] as const)("a walk in which `x` fails with %s under the patterns %j returns %s", (cause, patterns, code) => {
  const world = sourceWith({ ".ciruelaignore": patterns, x: "1" });
  const view = withFailingCalls(
    world,
    (call) => call.call === "stat_names" && call.names.includes(fileName("x")),
    cause,
  );
  expect(runForCode(view, WALK)).toBe(code);
});

test.each([
  [DEPTH_MAX, "fine"],
  [DEPTH_MAX + 1, "name_too_long"],
])("a walk of %i nested directories returns %s", (depth, code) => {
  expect(runForCode(sourceWith({ [`${"d/".repeat(depth)}f`]: "" }), { kind: "walk", root })).toBe(code);
});

test.each<[string, WorldEdit]>([
  ["size", (w) => overwritePath(w, "/source/f", "22")],
  ["executable bit", (w) => chmodPath(w, "/source/f", 0o755)],
  ["type", (w) => putPath(w, "/source/f", null)],
])("hashing fails when a file's %s has changed since the walk", (_, edit) => {
  const world = sourceWith({ e: "1", f: "1" });
  const { tree } = mustRun(world, "tree", WALK);
  edit(world);
  expect(runDiskRequest(world, { kind: "digest_files", root, tree, from: 0, to: 3 })).toEqual({
    ok: false,
    code: "source_changed",
    detail: "/f",
  });
});

const addAndDelete =
  (path: string): WorldEdit =>
  (w) => [putPath(w, path, ""), deletePath(w, path)];

test.each<[string, WorldEdit, number, string | null]>([
  ["no change to racy entries", () => {}, RACY, null],
  ["a rewrite with equal content", (w) => overwritePath(w, "/source/d/f", "1"), 0, "/d/f"],
  ["a transient file where no pattern applies", addAndDelete("/source/x"), 0, "/"],
  ["a transient file on a remote file system", addAndDelete("/source/x"), REMOTE, null],
  ["a transient excluded file", addAndDelete("/source/d/a.log"), 0, null],
  ["a deletion on a remote file system", (w) => deletePath(w, "/source/d/f"), REMOTE, "/d"],
  ["a rename on a remote file system", (w) => populateTree(w, root, { g: "1" }, ["d"]), REMOTE, "/d"],
  ["a replaced directory on a remote file system", (w) => putPath(w, "/source/e", null), REMOTE, "/e"],
  ["a new excluded file", (w) => putPath(w, "/source/d/a.log", ""), 0, null],
  ["a new excluded directory", (w) => putPath(w, "/source/d/cache", null), 0, null],
  ["a new file that only a directory pattern matches", (w) => putPath(w, "/source/d/cache", ""), 0, "/d"],
  ["a deleted excluded directory", (w) => deletePath(w, "/source/e/cache"), 0, null],
])("verification fails only if the image could be affected: %s", (_, edit, flags, changed) => {
  const world = sourceWith({
    "d/.ciruelaignore": "*.log\ncache/",
    "d/f": "1",
    "e/.ciruelaignore": "cache/",
    "e/cache": null,
    link: { to: "d" },
  });
  const walked = mustRun(world, "tree", WALK);
  const { tree } = walked;
  tree.hashes.set(
    mustRun(world, "digests", { kind: "digest_files", root, tree, from: 0, to: tree.entryCount }).hashes,
  );
  walked.observed.flags.fill(flags);
  edit(world);
  const result = runDiskRequest(world, { ...walked, kind: "verify_source", root, skipsCached: false });
  expect(result).toMatchObject(changed === null ? { ok: true } : { code: "source_changed", detail: changed });
  expect(world.openHandles()).toBe(0);
});

test("verification finds a file that moved between directories with patterns during both passes", () => {
  const world = sourceWith({ ".ciruelaignore": "*.log", a: null, b: null });
  const walked = mustRun(world, "tree", WALK);
  const { tree } = walked;
  tree.hashes.set(
    mustRun(world, "digests", { kind: "digest_files", root, tree, from: 0, to: tree.entryCount }).hashes,
  );
  addAndDelete("/source/a/token")(world);
  putPath(world, "/source/b/token", "");
  let hasMoved = false;
  const view = interceptCalls(world, (label, perform) => {
    const result = perform();
    if (label === "list /source/a" && !hasMoved) {
      hasMoved = true;
      deletePath(world, "/source/b/token");
      putPath(world, "/source/a/token", "");
    }
    return result;
  });
  expect(runDiskRequest(view, { ...walked, kind: "verify_source", root, skipsCached: false })).toMatchObject({
    code: "source_changed",
    detail: "/a",
  });
});

/** Scans the source, and calls `after` with the label of each disk call. Returns the paths, or the code of the failure. */
function scanWhile(world: SimStorageWorld, after: (label: string, isVerifying: boolean) => void) {
  let isVerifying = false;
  const view = interceptCalls(world, (label, perform) => {
    const result = perform();
    after(label, isVerifying);
    return result;
  });
  const walked = runDiskRequest(view, WALK);
  if (!walked.ok) return walked.code;
  const { tree } = walked.value;
  const digests = runDiskRequest(world, { kind: "digest_files", root, tree, from: 0, to: tree.entryCount });
  if (!digests.ok) return digests.code;
  tree.hashes.set(digests.value.hashes);
  isVerifying = true;
  const verified = runDiskRequest(view, { ...walked.value, kind: "verify_source", root, skipsCached: false });
  return verified.ok ? Array.from({ length: tree.entryCount }, (_, at) => pathOf(tree, at)) : verified.code;
}

test("a scan with patterns never omits a file that leaves each directory before it is listed", () => {
  const world = sourceWith({ ".ciruelaignore": "*.log", a: null, "b/token": "" });
  const move = (from: string, to: string) => [deletePath(world, from), putPath(world, to, "")];
  const result = scanWhile(world, (label) => {
    if (label === "list /source/a") move("/source/b/token", "/source/a/token");
    if (label === "list /source/b") move("/source/a/token", "/source/b/token");
  });
  expect(result).toBe("source_changed");
});

test.each([
  ["one directory, and no listing finds them", ["a"], false, true],
  ["two directories, and a listing finds one", ["a", "b"], true, true],
  ["two directories, and no listing finds them", ["a", "b"], false, false],
])("excluded files keep appearing in %s", (_, directories, isFound, passes) => {
  const world = sourceWith({ ".ciruelaignore": "*.log", a: null, b: null });
  let listings = 0;
  const result = scanWhile(world, (label, isVerifying) => {
    if (label.startsWith("list "))
      for (const each of directories) addAndDelete(`/source/${each}/x.log`)(world);
    if (isFound && isVerifying && label === "list /source/a" && ++listings === 9)
      putPath(world, "/source/b/y.log", "");
  });
  expect(result).toEqual(passes ? ["/", "/.ciruelaignore", "/a", "/b"] : "source_changed");
});

test.each([
  ["a file that stays", (world) => putPath(world, "/source/a/token", ""), "source_changed"],
  ["a short-lived file", addAndDelete("/source/a/x.log"), ["/", "/.ciruelaignore", "/a", "/b"]],
])("verification examines a directory that gets %s while another is listed again", (_, edit, expected) => {
  const world = sourceWith({ ".ciruelaignore": "*.log", a: null, b: null });
  let listings = 0;
  const result = scanWhile(world, (label) => {
    if (label !== "list /source/b") return;
    if (++listings === 1) addAndDelete("/source/b/token")(world);
    else if (listings === 2) edit(world);
  });
  expect(result).toEqual(expected);
});

test("verification examines cached entries too once it has ignored the mtime of a directory", () => {
  const world = sourceWith({ ".ciruelaignore": "*.log", a: null, "b/x.log": "" });
  const walked = mustRun(world, "tree", WALK);
  const observed = { ...walked.observed, cached: [{ before: 1, after: 1, count: 2 }] };
  addAndDelete("/source/b/token")(world);
  putPath(world, "/source/a/token", "");
  const request = { ...walked, observed, kind: "verify_source", root, skipsCached: true } as const;
  expect(runDiskRequest(world, request)).toMatchObject({ code: "source_changed", detail: "/a" });
});

test.each([
  ["f", "file"],
  ["./f", "file"],
  ["..//d/f", "file"],
  ["..", "directory"],
  ["../..", "outside"],
  ["up/..", "outside"],
  ["f/", "invalid"],
  ["x", "missing"],
  ["/d/f", "absolute"],
  [`${"up/d/".repeat(39)}f`, "file"],
  [`${"up/d/".repeat(40)}f`, "invalid"],
])("resolves a link as Linux does, through at most 40 links: case %#", (to, kind) => {
  const { index } = sealSource(sourceWith({ "d/f": "1", "d/up": { to: ".." }, "d/link": { to } }));
  expect(resolveLink("/d/link", lookupIn(index)).kind).toBe(kind);
});

test.each<[Partial<FileStat>, boolean]>([
  [{}, true],
  [{ own: false }, false],
  [{ kind: "other" }, false],
  [{ mode: 0o644 }, false],
  [{ mode: 0o644, isModeEmulated: true }, true],
  [{ size: SCAN_CACHE_BYTES_MAX + 1 }, false],
  [{ size: 8 }, false],
])("a scan cache with %j is trusted: %s", (fields, isTrusted) => {
  const { world, index: tree, text } = deployTree();
  const location = { directory: root, file: fileName("a.digests") };
  const write = (view: StorageWorld) =>
    runRoutine(view.fs, writeScanCache(location, { tree, text, stamps: new Uint32Array() }));
  putPath(world, "/source/a.digests.new", "left by a killed client");
  write(world);
  write(failAt(world, "write .*"));
  expect(listPath(world, root)).toEqual(["a.digests", "file"]);
  expect(
    runRoutine(withStatus(world, "/source/a.digests", fields).fs, readScanCache(location))?.text,
  ).toEqual(isTrusted ? text : undefined);
});
