/** Tests the limits of tree recycling, and the conditions under which recycled files skip verification. */
import { expect, test } from "vitest";
import type { Download } from "../../../../../../kernel/block-scheduling/download-state.ts";
import type { MonoMs } from "../../../../../../kernel/core/model/ids.ts";
import { emitDomainEvent } from "../../../../../../kernel/server/dispatch/domain-events.ts";
import * as recycling from "../../../../../../kernel/server/maintenance/gc/tree-recycling.ts";
import type { DiskRequest } from "../../../../../../kernel/storage/disk-requests.ts";
import { createStory } from "../../../../../support/story/interpreter.ts";
import { imageOf, pathOf } from "../../../node-rig.ts";

const A = pathOf("a");
const INHERITED = { ages: [1, 1], stamps: [7], settled: [1, 1] };

/** Starts a download at a path whose live version this process has committed. */
function setUp() {
  const { node } = createStory(
    "has a A@0; start spareEntriesMin=2; upload a B@1; done put_promise load_index",
  ).scene.rig;
  const download = node.downloads.running.get(A)!;
  const { directory } = download;
  const extend = (kind: string, each = download, fields = {}) =>
    recycling.withSpareTree(node, each, { kind, ...fields } as DiskRequest) as DiskRequest<"prepare_stage"> &
      DiskRequest<"commit">;
  const record = (value: object, each = download) =>
    recycling.recordRecyclingResult(node, each, { ok: true, value } as never);
  const staged = (stage: string): Download => ({ ...download, pending: { ...download.pending, stage } });
  function commit(stage: string, ages = [255, 255], path = A): void {
    const each = { ...staged(stage), path };
    extend("prepare_stage", each, { kept: "leaves the spare trees alone" });
    record({ kind: "committed", descent: { ages, stamps: [1] } }, each);
    recycling.advanceRecyclingRecord(node, { ...each, pending: { ...each.pending, image: imageOf(1) } });
  }
  commit("first");
  return {
    node,
    download,
    extend,
    record,
    staged,
    commit,
    prepare: (inherited = INHERITED) => [extend("prepare_stage"), record({ kind: "stage", inherited })],
    expire: (stage: string, path = A) =>
      recycling.recycleExpiredTree(node, { path, stage, directory, at: node.now.mono }),
    sparesAfter: (ms: number): readonly string[] => {
      node.now = { ...node.now, mono: (node.now.mono + ms) as MonoMs };
      recycling.expireSpares(node);
      return recycling.spareStagesAt(node, A);
    },
  };
}
type Server = ReturnType<typeof setUp>;

test.each<[string, (server: Server) => unknown, boolean]>([
  ["a block write", (s) => s.extend("write_block"), true],
  ["a request for another stage", (s) => s.extend("commit", s.staged("other")), true],
  ["a failure", (s) => (s.download.failures = 1), false],
  ["a second preparation", (s) => s.prepare(), false],
  ["an earlier finalisation", (s) => s.extend("ready_stage"), false],
  ["the loss of the file generations", (s) => recycling.discardRecyclingRecord(s.node, A), false],
])("decides whether recycled files and spare trees are still trusted after %s", (_, act, isTrusted) => {
  const server = setUp();
  server.commit("b");
  server.prepare();
  server.expire("b");
  act(server);
  expect([[...server.extend("commit").inherited.settled], server.sparesAfter(0)]).toEqual(
    isTrusted ? [[1, 1], ["b"]] : [[], []],
  );
});

test("ignores the preparation of another stage", () => {
  const { extend, record, staged } = setUp();
  extend("prepare_stage");
  record({ kind: "stage", inherited: INHERITED }, staged("other"));
  expect(extend("commit").inherited.settled).toHaveLength(0);
});

test.each<[string, object, boolean, number[], boolean]>([
  ["is superseded", {}, true, [7], true],
  ["is aborted", {}, false, [7], false],
  ["has recycled no directory", {}, true, [], false],
  ["has another stage", { pending: { stage: "other" } }, true, [7], false],
  ["waits for its hook", { phase: { kind: "held", isTouched: false } }, true, [7], true],
  ["has run its hook", { phase: { kind: "held", isTouched: true } }, true, [7], false],
])(
  "keeps only a reusable stage, for five seconds, when a download %s",
  (_, fields, isSuperseded, stamps, isKept) => {
    const { node, download, prepare, sparesAfter, extend } = setUp();
    prepare({ ...INHERITED, stamps });
    expect(recycling.endRecycling(node, { ...download, ...fields }, isSuperseded)).toBe(isKept);
    expect([4_999, 1].map(sparesAfter)).toEqual([isKept ? [download.pending.stage] : [], []]);
    expect(extend("commit")).toEqual({ kind: "commit" });
  },
);

test.each([
  [A, "b", 0, "b"],
  [A, "b", 1, undefined],
  [pathOf("other"), "b", 0, undefined],
])(
  "takes an untrimmed tree once, if it has expired at the same path (%s, %s, in %i ms)",
  (path, stage, ms, taken) => {
    const { node, download, commit, extend, expire } = setUp();
    commit("b");
    const tree = { path, directory: download.directory, at: (node.now.mono + ms) as MonoMs };
    node.gc.oldTrees.push({ ...tree, stage: "unknown" }, { ...tree, stage });
    expect([extend("prepare_stage").heritage.spare?.stage, expire("b")]).toEqual([
      taken,
      taken === undefined,
    ]);
  },
);

test("keeps at most two spare trees, and none once a version shares too few entries", () => {
  const { node, commit, expire, sparesAfter } = setUp();
  const spares = [1, 1, 1, 0].map((age, at) => {
    commit(`s${at}`, [age, 0]);
    return [expire(`s${at}`), expire("unknown"), ...sparesAfter(0)].join(" ");
  });
  expect(spares).toEqual(["true false s0", "true false s0 s1", "true false s1 s2", "false false"]);
  expect(node.gc.oldTrees.map(({ stage }) => stage)).toEqual(["s0", "s1", "s2"]);
});

test("deletes only the spare tree that could not be trimmed, and ages the other with each commit", () => {
  const { node, commit, expire, extend } = setUp();
  for (const stage of ["b", "c"]) {
    commit(stage);
    expire(stage);
  }
  recycling.handleSpareTrimmed(
    node,
    { kind: "trim_spare", path: A, stage: "c" },
    { ok: false, code: "io", detail: "" },
  );
  expect(extend("prepare_stage").heritage.spare).toEqual({ stage: "b", behind: 2, stamps: [1] });
});

test("does not recycle a tree that is 255 versions old, because file ages saturate there", () => {
  const { commit, expire } = setUp();
  for (let at = 0; at < 255; at++) commit(`s${at}`);
  expect([expire("s0"), expire("s1")]).toEqual([false, true]);
});

test("tracks the 1,000 most recently committed paths", () => {
  const { commit, expire, sparesAfter } = setUp();
  commit("s", [], pathOf("older"));
  commit("b");
  expire("b");
  for (let at = 0; at < 999; at++) commit("s", [], pathOf(`p${at}`));
  expect(sparesAfter(0)).toEqual(["b"]);
  commit("s", [], pathOf("last"));
  expect(sparesAfter(0)).toEqual([]);
});

test("recycles a superseded stage", () => {
  const { node, download, prepare, sparesAfter } = setUp();
  prepare();
  emitDomainEvent(node, { kind: "superseded", download, by: { ...download.pending, image: imageOf(3) } });
  expect([sparesAfter(0), node.effects.flatMap(({ request }) => request ?? [])]).toEqual([
    [download.pending.stage],
    [],
  ]);
});
