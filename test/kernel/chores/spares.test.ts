/** Which replaced tree a new version is made of, and what makes a server forget all that it knows of them. */
import { expect, test } from "vitest";
import { DEFAULT_SETTINGS, type DirectorySettings } from "../../../kernel/config.ts";
import { NOTHING_INHERITED } from "../../../kernel/storage/descent.ts";
import type { DiskRequest } from "../../../kernel/storage/request.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { createRig, imageOf, indexOf, pathOf, type RigOptions, stageLacking, WALL } from "../rig.ts";

type Asked<Kind extends DiskRequest["kind"]> = Extract<DiskRequest, { kind: Kind }>;

const GRACE_MS = 2_000;
const DESCENT = { ages: Uint8Array.of(200, 200), stamps: Float64Array.of(1) };
const INHERITED = { ...DESCENT, settled: Uint8Array.of(0, 1) };
const FAILED = { ok: false, code: "io", detail: "EIO" } as const;
const CHECK = { check: { command: ["true"], timeoutMs: 60_000 } };

/** A server whose disk answers as if each version had all entries of those before. */
function serverWith(more: Partial<DirectorySettings> = {}, options: RigOptions = {}) {
  const rig = createRig({
    ...options,
    limits: { oldTreeGraceMs: GRACE_MS, spareEntriesMin: 2, ...options.limits },
  });
  const settings = { ...DEFAULT_SETTINGS, everywhere: { ...DEFAULT_SETTINGS.everywhere, ...more } };
  rig.node.config = { ...rig.node.config, settings };
  rig.start();
  rig.wait(1_000);
  if (more.check !== undefined) rig.done("read_marks", { kind: "marks", marks: [] });
  rig.open(2);
  /** Of each upload. */
  const stages: string[] = [];
  const all = <Kind extends DiskRequest["kind"]>(kind: Kind) =>
    rig.pending.flatMap(({ request }) => (request.kind === kind ? [request as Asked<Kind>] : []));
  const last = <Kind extends DiskRequest["kind"]>(kind: Kind) => all(kind).at(-1);

  function prepare(image: number): Asked<"prepare_stage"> | undefined {
    rig.done("load_index", { kind: "index", index: indexOf(imageOf(image), 1) });
    return last("prepare_stage");
  }
  function begin(image: number): Asked<"prepare_stage"> | undefined {
    rig.upload(2, stages.length + 1, "a", imageOf(image), WALL + 10 * stages.length);
    stages.push(last("put_promise")?.stage ?? "");
    rig.done("put_promise");
    return prepare(image);
  }
  function prepared(missing: readonly number[] = []): void {
    const inherited = last("prepare_stage")?.heritage === undefined ? {} : { inherited: INHERITED };
    rig.done("prepare_stage", { ...stageLacking(1, missing), ...inherited });
  }
  function check(files: readonly string[] = []): void {
    rig.done("ready_stage", { kind: "ready", isThere: false, descent: DESCENT });
    rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array(0) });
    const run = rig.all.findLast((effect) => effect.kind === "run_hook");
    if (run?.kind !== "run_hook") throw new Error("no command runs");
    rig.feed({ kind: "hook_done", op: run.op, end: { kind: "ok", how: "", output: "" } });
    rig.done("find_written", { kind: "written", files: files as readonly ByteString[], others: [] });
  }
  function commit(): void {
    const isAsked = last("commit")?.inherited !== undefined;
    rig.done("commit", isAsked ? { kind: "committed", descent: DESCENT } : { kind: "done" });
    while (last("put_mark") !== undefined) rig.done("put_mark");
  }
  /** Each version, and the time of the tree that it replaces. */
  function put(...images: readonly number[]): void {
    for (const image of images) {
      begin(image);
      prepared();
      if (more.check !== undefined) check();
      commit();
      rig.wait(GRACE_MS);
      while (last("trim_spare") !== undefined)
        rig.done("trim_spare", { kind: "trimmed", stamps: Float64Array.of(2) });
    }
  }
  /** Uploads, counted from 0, whose stages are being deleted. */
  function deleted(): readonly number[] {
    rig.wait(1_000);
    return all("delete_old").map(({ stage }) => stages.indexOf(stage));
  }
  return { rig, stages, last, prepare, begin, prepared, check, commit, put, deleted };
}

test("a replaced tree is trimmed after its time, the next stage takes it, and its rest is deleted behind that request", () => {
  const { rig, stages, put, begin, prepared, last, deleted } = serverWith();
  put(1, 2);
  expect(deleted()).toEqual([0]); // the first upload has replaced nothing
  expect(begin(3)?.heritage).toEqual({
    present: { image: imageOf(2), ages: DESCENT.ages },
    spare: { stage: stages[1], behind: 1, stamps: Float64Array.of(2) },
  });
  expect(deleted()).toEqual([0, 1]);
  expect(rig.pending.at(-1)?.request.kind).toBe("delete_old");
  prepared();
  expect(last("commit")?.inherited).toEqual(INHERITED);
});

test("a tree is not taken while its readers have time", () => {
  const { put, begin, prepared, commit } = serverWith();
  put(1);
  begin(2);
  prepared();
  commit();
  expect(begin(3)?.heritage?.spare).toBeNull();
});

test.each<readonly [string, RigOptions]>([
  ["a small image", { limits: { spareEntriesMin: 3 } }],
  ["an append-only directory", { settings: { appendOnly: true } }],
])("%s has no lineage", (_, options) => {
  const { rig, begin, prepared, last } = serverWith({}, options);
  if (options.settings === undefined) begin(1);
  else {
    const signatures = [new Uint8Array(64)];
    rig.request(2, 1, {
      type: "AppendDir",
      path: pathOf("a"),
      image: imageOf(1),
      timestamp: WALL,
      signatures,
    });
    rig.verify();
    rig.done("put_promise");
    rig.done("load_index", { kind: "index", index: indexOf(imageOf(1), 1) });
  }
  prepared();
  expect(last("commit")).not.toHaveProperty("inherited");
});

test("with kept versions the spare is the one that goes, and a rollback knows it and leaves it", () => {
  const { stages, put, begin, prepared, last } = serverWith({ keepVersions: 2 });
  put(1, 2, 3, 4);
  expect(begin(3)).toMatchObject({ kept: stages[3], heritage: { spare: null } });
  prepared();
  expect(last("commit")?.comeback?.hidden).toContain(stages[1]);
  const other = serverWith({ keepVersions: 2 });
  other.put(1, 2, 3, 4);
  expect(other.begin(5)?.heritage?.spare).toMatchObject({ stage: other.stages[1], behind: 3 });
});

test("of two trees that end between two versions the older one stays for one more time", () => {
  const { rig, put, begin, prepared, commit, deleted } = serverWith();
  put(1);
  for (const image of [2, 3]) {
    begin(image);
    prepared();
    commit();
  }
  rig.wait(GRACE_MS);
  expect(deleted()).toEqual([0]);
  expect(deleted()).toEqual([0, 1]);
});

test("a spare that cannot be trimmed is deleted", () => {
  const { rig, put, begin, prepared, commit, deleted } = serverWith();
  put(1);
  begin(2);
  prepared();
  commit();
  rig.wait(GRACE_MS);
  rig.disk("trim_spare", FAILED);
  expect(deleted()).toEqual([0, 1]);
  expect(begin(3)?.heritage?.spare).toBeNull();
});

test("the stage of a superseded download is the spare of the newer one", () => {
  const { stages, put, begin, prepared } = serverWith();
  put(1, 2);
  begin(3);
  prepared([0]);
  expect(begin(4)?.heritage?.spare).toEqual({ stage: stages[2], behind: 0, stamps: INHERITED.stamps });
});

test("after a failure nothing is settled, and the tree that is displaced then is no spare", () => {
  const { rig, put, begin, prepared, last, commit, deleted } = serverWith();
  put(1, 2);
  begin(3);
  prepared();
  rig.disk("commit", FAILED);
  rig.wait(1_000);
  expect(last("commit")?.inherited).toEqual(NOTHING_INHERITED);
  commit();
  rig.wait(GRACE_MS);
  expect(deleted()).toEqual([0, 1, 2]);
});

test("a repair deletes the spare and the tree that it displaces", () => {
  const { rig, put, prepare, prepared, commit, stages, last, deleted } = serverWith();
  put(1, 2);
  rig.upload(2, 9, "a", imageOf(2), WALL + 10);
  rig.done("put_state");
  rig.done("scrub_shape", { kind: "shape", wrong: "/file differs", index: indexOf(imageOf(2), 1) });
  stages.push(last("put_promise")?.stage ?? "");
  rig.done("put_promise");
  expect(prepare(2)).not.toHaveProperty("heritage");
  prepared();
  commit();
  rig.wait(GRACE_MS);
  expect(deleted()).toEqual([0, 1, 2]);
});

test("a version that replaces a suspect is linked and read", () => {
  const { rig, put, begin } = serverWith({}, { limits: { readAtOnceBlocks: 0 } });
  put(1, 2);
  rig.upload(2, 9, "a", imageOf(2), WALL + 10);
  rig.done("put_state");
  rig.done("scrub_shape", { kind: "shape", wrong: null, index: indexOf(imageOf(2), 1) });
  expect(begin(3)).not.toHaveProperty("heritage");
});

test("a tree that has passed its check is the spare of a later one", () => {
  const { stages, put, begin, prepared, last } = serverWith(CHECK);
  put(1, 2);
  expect(begin(3)?.heritage?.spare?.stage).toBe(stages[1]);
  prepared();
  expect(last("ready_stage")?.inherited).toEqual({ ...INHERITED, settled: new Uint8Array(0) });
});

test("after a check has written, its tree is deleted and the next version is linked and read", () => {
  const { rig, stages, put, begin, prepared, check, last } = serverWith(CHECK);
  put(1, 2);
  begin(3);
  prepared();
  check(["/file"]);
  while (last("put_mark") !== undefined) rig.done("put_mark");
  expect(last("abort")).toEqual(expect.objectContaining({ stage: stages[2] }));
  expect(last("abort")).not.toHaveProperty("isKept");
  expect(begin(4)).not.toHaveProperty("heritage");
});

test("when room gets short the spare goes first, and kept versions stay", () => {
  const { rig, put, deleted } = serverWith({ keepVersions: 1 });
  put(1, 2, 3);
  rig.feed({ kind: "space", places: [{ root: null, totalBytes: 2 ** 36, freeBytes: 1 }] });
  expect(deleted()).toEqual([0, 1]);
  expect(rig.node.history.kept.get(pathOf("a"))).toHaveLength(1);
});

test("the spare of a directory that is not served any more is deleted", () => {
  const { rig, put, deleted } = serverWith();
  put(1, 2);
  rig.feed({ kind: "config_changed", directories: [], settings: DEFAULT_SETTINGS });
  expect(deleted()).toEqual([0, 1]);
});
