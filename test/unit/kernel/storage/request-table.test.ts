/** Tests the rules that all storage routines share: they close their handles, never hide a bug, and pause regularly. */
import { describe, expect, test } from "vitest";
import type { DiskRequest } from "../../../../kernel/storage/disk-requests.ts";
import type { DiskResult } from "../../../../kernel/storage/disk-results.ts";
import { flattenRoutine } from "../../../../kernel/storage/io/interpreter.ts";
import { type FsCall, FsFailure, type FsValue } from "../../../../kernel/storage/io/syscall-types.ts";
import { routineFor } from "../../../../kernel/storage/request-table.ts";
import { deployTree, manyFiles, stageTree, STATES } from "./path-fixtures.ts";
import {
  adoptRequest,
  createSimWorld,
  PATH,
  populateTree,
  prepareStageRequest,
  signedStateOf,
  type StorageWorld,
  type TreeSpec,
} from "./storage-fixtures.ts";

/** Returns a world with a live tree and a complete stage, and requests that succeed in it. */
function setUp(tree: TreeSpec) {
  const { world, place, image, index } = deployTree(tree);
  const sources = [{ path: PATH, image }];
  const commit = stageTree(world, { ...tree, added: "new" }, { sources });
  const prepare = { ...prepareStageRequest(place, commit.image, "s3"), sources };
  const walk = { kind: "walk", root: world.roots.source, rules: { files: [], overrides: [] } } as const;
  const requests = {
    commit,
    prepare,
    walk,
    cachedCommit: { ...commit, verifiedCache: "trust" },
    rollback: { ...commit, comeback: { kept: "s2", hidden: [] } },
    resume: { ...prepare, stage: "s2" },
    record: { ...commit, kind: "put_promise", state: signedStateOf(image, 9) },
    abort: { kind: "abort", place, stage: "s2" },
    adopt: adoptRequest(world),
    scrub: { kind: "scrub_shape", place, image },
    hookCheck: { kind: "find_written", place, image, stage: null, since: 0 },
    times: { kind: "list_times", place, image, from: 0 },
    count: { kind: "count_reclaimable", root: place.root, trees: [{ path: PATH, stage: "s2" }] },
    digest: { kind: "digest_files", root: walk.root, tree: index, from: 0, to: index.entryCount },
    trim: {
      kind: "trim_spare",
      place,
      spare: { stage: "s2", behind: 1, stamps: new Float64Array() },
      present: { image, ages: new Uint8Array() },
    },
  } satisfies Record<string, DiskRequest>;
  return { world, requests, snapshot: world.disk.snapshot() };
}

/** Runs a request and shows every call to `before`, including checkpoints. Its exceptions are thrown into the routine. */
function drive(world: StorageWorld, request: DiskRequest, before: (call: FsCall) => void): DiskResult {
  const routine = flattenRoutine(routineFor(request, world.context));
  let step = routine.next();
  while (step.done !== true) {
    let value: FsValue;
    try {
      const { value: call } = step;
      for (const each of call.call === "barrier"
        ? call.handles.map((handle) => ({ call: "sync", handle }))
        : [call]) {
        before(each);
        value = each.call === "checkpoint" ? undefined : world.fs.perform(each);
      }
    } catch (failure) {
      step = routine.throw(failure);
      continue;
    }
    step = routine.next(value);
  }
  return step.value;
}

const small = setUp({ ".ciruelaignore": "x", "d/file": "1" });

describe.each(Object.entries(small.requests))("%s", (_, request) => {
  /** Throws `failure` at each call in turn, and passes the result or exception to `check`. */
  function failEachCall(
    failure: (call: FsCall) => unknown,
    check: (outcome: unknown, call: string) => void,
  ): void {
    for (let nth = 1; ; nth++) {
      small.world.disk.restore(small.snapshot);
      const made: string[] = [];
      let outcome: unknown;
      try {
        outcome = drive(small.world, request, (call) => {
          if (call.call !== "close" && call.call !== "checkpoint" && made.push(call.call) === nth)
            throw failure(call);
        });
      } catch (thrown) {
        outcome = thrown;
      }
      if (made.length < nth) return expect(outcome).toMatchObject({ ok: true });
      check(outcome, `call ${nth}, ${made[nth - 1]}`);
    }
  }

  test("closes its handles whichever call fails", () => {
    failEachCall(
      ({ call }) => new FsFailure("io", call, "injected"),
      (outcome, call) => {
        expect(outcome, call).toHaveProperty("ok");
        expect(small.world.openHandles(), call).toBe(0);
      },
    );
  });

  test("never treats a bug as a disk error", () => {
    const bug = Object.assign(new Error("a bug"), { code: "missing" });
    failEachCall(
      () => bug,
      (outcome, call) => expect(outcome, call).toBe(bug),
    );
  });
});

const large = setUp(manyFiles(300));

test.each([
  ["commit", 64],
  ["cachedCommit", 64],
  ["prepare", 64],
  ["resume", 64],
  ["scrub", 64],
  ["hookCheck", 64],
  ["times", 64],
  ["count", 64],
  ["digest", 64],
  ["abort", 256],
  ["trim", 256],
] as const)("%s lets other requests run after every %i files, but not after each one", (name, filesMax) => {
  large.world.disk.restore(large.snapshot);
  const slices = [new Set<string>()];
  const result = drive(large.world, large.requests[name], (call) => {
    if (call.call === "checkpoint") slices.push(new Set());
    for (const file of "name" in call ? [call.name] : "names" in call ? call.names : [])
      if (/^f\d{4}$/.test(file)) slices.at(-1)?.add(file);
  });
  expect(result.ok).toBe(true);
  expect(Math.max(...slices.map(({ size }) => size))).toBeLessThanOrEqual(filesMax);
  expect(slices.length).toBeLessThan(30);
});

test.each([
  ["state files", STATES, "x.floor", "adopt"],
  ["history records", "/db/history/key", "", "adopt"],
  ["hook files", "/db/hooks/key", ".hook", "read_marks"],
  ["vote records", "/db/votes/key/paths", "0".repeat(27), "load_votes"],
])("reading %s lets other requests run after at most 64 files", (_, directory, suffix, kind) => {
  const world = createSimWorld("weak");
  const files = Object.keys(manyFiles(70)).map((name) => [name + suffix, ""]);
  populateTree(world, world.roots.db, Object.fromEntries(files), directory.split("/").slice(2));
  const slices = [0];
  drive(world, { ...adoptRequest(world), kind, random: "1" } as DiskRequest, ({ call }) => {
    if (call === "checkpoint") slices.push(0);
    if (call === "open_file") slices.push((slices.pop() ?? 0) + 1);
  });
  expect(Math.max(...slices)).toBeGreaterThan(0);
  expect(Math.max(...slices)).toBeLessThanOrEqual(64);
});
