/** Tests when a server looks for deleted trees, and what it does about them. */
import { expect, test } from "vitest";
import { diagnosticsPage } from "../../../../../../kernel/server/monitoring/status/diagnostics.ts";
import type { DiskSpace } from "../../../../../../kernel/boundary/event.ts";
import type { MonoMs, VPath } from "../../../../../../kernel/core/model/ids.ts";
import {
  createRig,
  foundImage,
  imageOf,
  pathOf,
  type Rig,
  START_WALL_MS,
  stateOf,
} from "../../../node-rig.ts";
import { healthOf, statusPage } from "../../../../../../kernel/server/monitoring/status/status.ts";
import { listingOf } from "../../../../../../kernel/reconciliation/catalog.ts";
import { setRetainedVersions } from "../../../../../../kernel/server/state/releases/history.ts";

const A = pathOf("a");

function start(paths: readonly VPath[] = [A], numLevels = 1): Rig {
  const rig = createRig({ background: ["save_time"], peers: 0, settings: { numLevels } });
  rig.start(paths.map((path) => foundImage(path, stateOf(imageOf(1), START_WALL_MS - 1))));
  return rig;
}

/** Lets time pass while the trees at `deleted` are missing. Returns the number of trees in each request. */
function advance(rig: Rig, seconds: number, deleted: readonly VPath[]): readonly number[] {
  const sizes: number[] = [];
  for (let second = 0; second < seconds; second++) {
    rig.wait(1_000);
    const request = rig.pending.find((each) => each.request.kind === "find_deleted")?.request;
    if (request?.kind !== "find_deleted") continue;
    sizes.push(request.trees.length);
    rig.done("find_deleted", { kind: "deleted", paths: deleted });
  }
  return sizes;
}

const problemsOf = (rig: Rig) => [...rig.node.problems.list.keys()];
const pendingOf = (rig: Rig) => rig.pending.map(({ request }) => request.kind);
const namesOf = (count: number) => Array.from({ length: count }, (_, at) => pathOf(`p${at}`));

function measure(rig: Rig, mountPoint: string, mounts: readonly string[] = []): void {
  const { root } = rig.node.config.directories[0]!;
  const identity = `${mountPoint} ${mounts.length}`;
  rig.feed({
    kind: "space",
    places: [{ root, totalBytes: 0, freeBytes: 0, identity, mountPoint, mounts } as DiskSpace],
  });
}

test("reports and repairs a deleted tree within 40 seconds", () => {
  const rig = start();
  advance(rig, 40, [A]);
  expect(problemsOf(rig)).toEqual(["damage of /site/a"]);
  rig.done("put_promise");
  rig.prepare(imageOf(1));
  rig.done("commit");
  expect(problemsOf(rig)).toEqual([]);
});

test("neither lists, confirms nor counts a deleted tree while restoring it", () => {
  const rig = start();
  advance(rig, 40, [A]);
  expect(listingOf(rig.node.catalog, "/site" as VPath)).toEqual([]);
  expect(statusPage(rig.node, "/list-dir/site")).toEqual({});
  const pages = ["/history/site/a/", "/confirmation/site/a/", "/status/"].map((each) =>
    statusPage(rig.node, each),
  );
  expect(pages).toMatchObject([{ versions: [] }, { image: null }, { images: 0 }]);
});

test("reports, unlists and replaces a tree that start-up found to be emptied", () => {
  const rig = createRig({ background: ["save_time"], peers: 0 });
  rig.start([{ ...foundImage(A, stateOf(imageOf(1), START_WALL_MS - 1)), missing: true, isOther: true }]);
  expect([problemsOf(rig), listingOf(rig.node.catalog, "/site" as VPath)]).toEqual([
    ["damage of /site/a"],
    [],
  ]);
  advance(rig, 2, [A]);
  expect(rig.pending).toMatchObject([{ request: { kind: "put_promise", mode: "replace" } }]);
});

test("does not count deleted trees towards keep-min-directories, even before the first pass", () => {
  const rig = createRig({
    background: ["save_time", "save_protected"],
    peers: 0,
    settings: { autoClean: true, keepRecentMs: 1 },
  });
  const paths = namesOf(5);
  rig.start(paths.map((path, at) => foundImage(path, stateOf(imageOf(1), START_WALL_MS - 9 + at))));
  advance(rig, 90, paths.slice(3));
  expect(
    rig.pending.flatMap(({ request }) => (request.kind === "remove" ? [request.place.path] : [])),
  ).toEqual([paths[0]]);
});

test("drops a retained version whose tree was deleted", () => {
  const rig = start();
  rig.node.history.enforceLimitsFrom = Infinity as MonoMs;
  const version = { image: imageOf(2), timestamp: 1, signatures: [] };
  setRetainedVersions(rig.node.history, A, [
    { version, directory: rig.node.config.directories[0]!, stage: "s1", isTakenBack: false },
  ]);
  advance(rig, 40, []);
  expect(pendingOf(rig)).toEqual([]);
  advance(rig, 40, [`${A}/s1` as VPath]);
  expect(pendingOf(rig)).toContain("forget_version");
});

test("makes the disk check the volume before it accepts an upload", () => {
  const rig = start();
  measure(rig, "/srv");
  rig.open(2);
  rig.upload(2, 1, "a", imageOf(2));
  expect(rig.pending[0]?.request).toMatchObject({
    kind: "put_promise",
    place: { volume: { outer: "/srv" } },
  });
});

test.each([
  ["another volume", "lower", ["images of site"]],
  ["the same volume", "upper", []],
])("handles an unmount that uncovers %s", (_, uncovered, problems) => {
  const rig = start();
  const place = {
    root: rig.node.config.directories[0]!.root,
    totalBytes: 0,
    freeBytes: 0,
    mountPoint: "/srv",
  };
  const seen = [2, 1, 1, 2].map((layers) => {
    const identity = layers === 2 ? "upper" : uncovered;
    rig.feed({ kind: "space", places: [{ ...place, identity, layers } as DiskSpace] });
    return problemsOf(rig);
  });
  expect(seen).toEqual([[], problems, problems, []]);
});

test("ignores a tree that is back at the second look", () => {
  const rig = start();
  advance(rig, 32, [A]);
  advance(rig, 60, []);
  expect([problemsOf(rig), pendingOf(rig)]).toEqual([[], []]);
});

test("ignores a result that a commit has made obsolete", () => {
  const rig = start();
  advance(rig, 32, [A]);
  rig.wait(7_000);
  rig.open(2);
  rig.upload(2, 1, "a", imageOf(2));
  rig.done("put_promise");
  rig.prepare(imageOf(2));
  rig.done("commit");
  rig.done("find_deleted", { kind: "deleted", paths: [A] });
  expect(problemsOf(rig)).toEqual([]);
});

test("keeps the problem after a failed repair, does not repeat it without a source, and scrubs a tree that was put back", () => {
  const rig = start();
  advance(rig, 40, [A]);
  rig.disk("put_promise", { ok: false, code: "already_exists", detail: "" });
  advance(rig, 90, [A]);
  expect([problemsOf(rig), pendingOf(rig)]).toEqual([["damage of /site/a"], []]);
  advance(rig, 31, []);
  expect(pendingOf(rig)).toEqual(["scrub_shape"]);
});

test("examines at most 2,000 paths per second", () => {
  expect(advance(start(namesOf(4_500)), 59, [])).toEqual([2_000, 2_000, 500]);
});

test("reports all deleted trees at once, and starts the next repair when one commits", () => {
  const rig = start(namesOf(8));
  advance(rig, 40, namesOf(8));
  expect([problemsOf(rig).length, pendingOf(rig).length]).toEqual([8, 5]);
  rig.done("put_promise");
  rig.prepare(imageOf(1));
  rig.done("commit");
  expect(pendingOf(rig).filter((kind) => kind === "put_promise")).toHaveLength(5);
});

test.each([
  ["the directory", A, 1, "/srv/site", []],
  ["a parent of the directory", A, 1, "/srv", []],
  ["a base directory", pathOf("group/a"), 2, "/", ["/group"]],
])("reports an unmounted volume at %s, and restores nothing under it", (_, path, levels, outer, inner) => {
  const rig = start([path], levels);
  measure(rig, outer, inner);
  advance(rig, 32, [path]);
  measure(rig, "/");
  advance(rig, 120, [path]);
  expect([problemsOf(rig), pendingOf(rig)]).toEqual([["images of site"], []]);
  expect([rig.node.catalog.committed, healthOf(rig.node, "/caught-up")?.ok]).toEqual([0, false]);
  expect(diagnosticsPage(rig.node).directories["site"]?.unavailable).toEqual([`/site${inner.join("")}`]);
  measure(rig, outer, inner);
  advance(rig, 2, []);
  expect([problemsOf(rig), pendingOf(rig)]).toEqual([[], ["scrub_shape"]]);
});

test("looks at recent changes every 30 seconds, and at a whole suspected tree after seven", () => {
  const rig = start();
  const looks: unknown[] = [];
  for (let second = 1; second <= 60; second++) {
    rig.wait(1_000);
    const request = rig.pending.find((each) => each.request.kind === "find_deleted")?.request;
    if (request?.kind !== "find_deleted") continue;
    looks.push([second, request.changedSince && rig.now().wall - request.changedSince, request.trees]);
    rig.done("find_deleted", { kind: "deleted", paths: [A] });
    if (pendingOf(rig).includes("put_promise"))
      rig.disk("put_promise", { ok: false, code: "already_exists", detail: "" });
  }
  const tree = { path: A, image: imageOf(1) };
  expect(looks).toEqual([
    [30, 900_000, [tree]],
    [37, null, [tree]],
    [60, 900_000, [{ ...tree, isMissing: true }]],
  ]);
  expect(advance(rig, 29, [A])).toEqual([]);
});

test("sends a disk no second request before it responds, and continues after an error", () => {
  const rig = start();
  for (let pass = 0; pass < 3; pass++) rig.wait(30_000);
  expect(pendingOf(rig)).toEqual(["find_deleted"]);
  rig.disk("find_deleted", { ok: false, code: "io", detail: "" });
  expect(advance(rig, 59, [])).toEqual([1]);
});

test("examines a path during a download, but not while its upload record or commit is written", () => {
  const rig = start();
  rig.open(2);
  rig.upload(2, 1, "a", imageOf(2));
  expect(advance(rig, 30, [])).toEqual([]);
  rig.done("put_promise");
  expect(advance(rig, 30, [A])).toEqual([1]);
  rig.prepare(imageOf(2));
  expect(advance(rig, 30, [])).toEqual([]);
  rig.done("commit");
  expect(advance(rig, 29, [])).toEqual([]);
});

test("ignores a second look that ends during shutdown", () => {
  const rig = start();
  advance(rig, 32, [A]);
  rig.wait(7_000);
  rig.feed({ kind: "stop" });
  rig.done("find_deleted", { kind: "deleted", paths: [A] });
  expect(problemsOf(rig)).toEqual([]);
});
