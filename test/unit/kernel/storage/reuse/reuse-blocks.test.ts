/** Tests how the unchanged blocks of a large file reach a stage: cloned, or copied in verified runs. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { BLOCK_BYTES } from "../../../../../kernel/core/index/packed.ts";
import type { CloneMode, DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import type { FsCall, Handle, StorageRoutine } from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import { findRuns, groupRuns, markReused } from "../../../../../kernel/core/index/blocks/block-runs.ts";
import { imageOf, indexOf } from "../../node-rig.ts";
import {
  createSimWorld,
  entriesBelow,
  expectedEntriesOf,
  fileName,
  inDirectory,
  locationAt,
  mustRun,
  PATH,
  runDiskRequest,
  sealTree,
  uploadRequestsOf,
  withCallObserver,
  withFailingCalls,
} from "../storage-fixtures.ts";

const BLOCKS = 40;
const FILE_BYTES = BLOCKS * BLOCK_BYTES - 100;

/** Returns the file in which the given blocks differ from the original. */
function fileWith(changed: readonly number[]): string {
  const blockAt = (at: number): string =>
    `${changed.includes(at) ? "new" : "old"} ${at}`.padEnd(BLOCK_BYTES, ".");
  return Array.from({ length: BLOCKS }, (_, at) => blockAt(at))
    .join("")
    .slice(0, FILE_BYTES);
}

type UpdateOptions = {
  readonly clones?: CloneMode;
  readonly isFailing?: (call: FsCall) => boolean;
  readonly beforeCall?: (call: FsCall) => void;
  readonly preparations?: number;
};

/** Returns a server that has the original file. `update` deploys another version, and checks the result. */
function createServer(canClone: boolean) {
  const world = createSimWorld("weak");
  if (canClone) world.disk.enableCloning();
  const place = locationAt(world);
  let sources: Extract<DiskRequest, { kind: "prepare_stage" }>["sources"] = [];
  let count = 0;

  function update(changed: readonly number[], options: UpdateOptions = {}) {
    const { clones = "trust", isFailing = () => false, beforeCall, preparations = 1 } = options;
    const spec = { "dir/data": fileWith(changed) };
    const sealed = sealTree(world, spec);
    const [{ index }, stage] = [sealed, `s${++count}`];
    const outcome = { fetched: [] as number[], cloned: 0, hashedBytes: 0 };
    let isHashCounted = false;
    const observed = withCallObserver(withFailingCalls(world, isFailing), (call) => {
      if (call.call === "digest" && isHashCounted && call.bytes.length > BLOCK_BYTES / 2)
        outcome.hashedBytes += call.bytes.length;
      beforeCall?.(call);
    });
    const timestamp = count * 1_000;
    const requests = uploadRequestsOf(world, { sealed, stage, mode: "replace", sources, timestamp });
    for (let next = requests.next(); next.done !== true;) {
      const request = next.value;
      if (request.kind === "write_block") outcome.fetched.push(request.offset / BLOCK_BYTES);
      if (request.kind !== "prepare_stage") {
        const result = runDiskRequest(
          world,
          request.kind === "commit" ? { ...request, verifiedCache: "trust" } : request,
        );
        expect(result).toMatchObject({ ok: true });
        next = requests.next(result);
        continue;
      }
      const preparation = { ...request, verifiedCache: "trust", clones } as const;
      for (let nth = 1; nth < preparations; nth++) mustRun(observed, "stage", preparation);
      const prepared = { ...mustRun(observed, "stage", preparation) };
      outcome.cloned = (prepared.clonedBytes ?? 0) + (prepared.unverifiedBytes ?? 0);
      isHashCounted = true;
      for (const copy of prepared.runCopies ?? []) {
        const copied = mustRun(observed, "copied", {
          kind: "copy_runs",
          place,
          image: index.image,
          stage,
          copy,
        });
        markReused(index, prepared, copied.runs);
      }
      next = requests.next({ ok: true, value: prepared });
    }
    sources = [{ path: PATH, image: index.image }];
    expect(entriesBelow(world.tree(world.roots.images), "group/app")).toEqual(expectedEntriesOf(spec));
    expect(world.openHandles()).toBe(0);
    return outcome;
  }

  update([]);
  return {
    update,
    changeLive: (change: (dir: Handle) => StorageRoutine<void>) =>
      inDirectory(world, world.roots.images, "group/app/dir", change),
    /** Flips a bit in one block of the live file, without changing its times. */
    rot: (block: number) =>
      world.disk.damage(world.roots.images, 0, () => block * BLOCK_BYTES * 8, "rot", "group/app/"),
    reclaimable: (...stages: readonly string[]) =>
      mustRun(world, "reclaimable", {
        kind: "count_reclaimable",
        root: place.root,
        trees: stages.map((stage) => ({ path: PATH, stage })),
      }).bytes,
  };
}

const DATA = fileName("data");
const writing = (change: (file: Handle) => StorageRoutine<void>) => (dir: Handle) =>
  calls.using(calls.openForWrite(dir, DATA), change);
/** The edits of the live file by another program, each with the blocks that it damages. */
const TAMPERINGS = [
  {
    name: "edited",
    damages: [30],
    change: writing((file) => calls.write(file, 30 * BLOCK_BYTES, Uint8Array.of(0))),
  },
  {
    name: "truncated",
    damages: [38, 39],
    change: writing((file) => calls.truncate(file, 38 * BLOCK_BYTES + 1)),
  },
  {
    name: "replaced",
    damages: [30],
    *change(dir: Handle) {
      yield* calls.durableReplace(dir, DATA, Buffer.from(fileWith([30]), "latin1"), "other");
    },
  },
];

describe.each([true, false])("if cloning is possible: %s", (canClone) => {
  test.each(TAMPERINGS)(
    "a source that was $name before the update does not go live",
    ({ damages, change }) => {
      const server = createServer(canClone);
      server.changeLive(change);
      expect(server.update([3]).fetched).toEqual([3, ...damages]);
    },
  );

  test.each(TAMPERINGS)(
    "a source that is $name at any call of the update does not go live",
    { tags: "full" },
    ({ change }) => {
      let callCount = 0;
      const isStep = ({ call }: FsCall): boolean =>
        ["clone_range", "inspect_names", "open_file", "write"].includes(call);
      createServer(canClone).update([3], { beforeCall: (call) => void (callCount += Number(isStep(call))) });
      expect(callCount).toBeGreaterThan(4);
      for (let nth = 1; nth <= callCount; nth++) {
        const server = createServer(canClone);
        let seen = 0;
        server.update([3], {
          beforeCall: (call) => {
            if (isStep(call) && ++seen === nth) server.changeLive(change);
          },
        });
      }
    },
  );

  test("an unreadable block is fetched, and its neighbours are not", () => {
    const bad = 20 * BLOCK_BYTES;
    const isFailing = (call: FsCall): boolean =>
      call.call === "read" && call.offset <= bad && bad < call.offset + call.length;
    expect(createServer(canClone).update([3], { clones: "verify", isFailing }).fetched).toEqual([3, 20]);
  });

  test("bit rot is found if the update must verify every block", () => {
    const server = createServer(canClone);
    server.rot(20);
    expect(server.update([3], { clones: "verify" }).fetched).toEqual([3, 20]);
  });

  test("bit rot is found if the stage is resumed", () => {
    const server = createServer(canClone);
    server.rot(20);
    expect(server.update([3], { preparations: 2 }).fetched).toEqual([3, 20]);
  });
});

test("consecutive updates clone the unchanged blocks without reading them", () => {
  const server = createServer(true);
  expect([server.update([3]), server.update([3, 7, 8])]).toEqual([
    { fetched: [3], cloned: FILE_BYTES - BLOCK_BYTES, hashedBytes: 0 },
    { fetched: [7, 8], cloned: FILE_BYTES - 2 * BLOCK_BYTES, hashedBytes: 0 },
  ]);
});

test("without cloning, every copied block is hashed once", () => {
  expect(createServer(false).update([3])).toEqual({
    fetched: [3],
    cloned: 0,
    hashedBytes: FILE_BYTES - BLOCK_BYTES,
  });
});

test("the blocks after a failed clone are copied", () => {
  const isFailing = (call: FsCall): boolean => call.call === "clone_range" && call.offset > 0;
  expect(createServer(true).update([3], { isFailing })).toEqual({
    fetched: [3],
    cloned: 3 * BLOCK_BYTES,
    hashedBytes: FILE_BYTES - 4 * BLOCK_BYTES,
  });
});

test("deleting replaced versions frees only the extents that the live version does not share, once each", () => {
  const server = createServer(true);
  server.update([1]);
  server.update([1, 2, 3]);
  // The tree with the name of stage N is version N - 1. Both have the old blocks 2 and 3, and one has the old block 1.
  const directoryBytes = 2 * 3 * 4_096;
  expect(server.reclaimable("s2", "s3")).toBe(3 * BLOCK_BYTES + directoryBytes);
});

test("runs cover exactly the missing blocks that the source has, wherever they are", async () => {
  const contents = fc.array(fc.nat(4), { minLength: 1, maxLength: 30 });
  const indexWith = (blocks: readonly number[]) => {
    const index = indexOf(imageOf(1), blocks.length);
    index.hashes.fill(0);
    for (const [at, content] of blocks.entries()) index.hashes[at * 32] = content;
    return index;
  };
  await fc.assert(
    fc.property(
      contents,
      contents,
      fc.nat(255),
      fc.integer({ min: 1, max: 5 }),
      (wanted, old, stored, size) => {
        const index = indexWith(wanted);
        const runs = findRuns(index, 1, indexWith(old), 1, Uint8Array.of(stored));
        const groups = groupRuns(index, runs, size * BLOCK_BYTES).map((group) =>
          group.flatMap(({ block, count, sourceOffset }) =>
            Array.from({ length: count }, (_, at) => [block + at, old[sourceOffset / BLOCK_BYTES + at]]),
          ),
        );
        const expected = [...wanted.entries()].filter(
          ([at, content]) => old.includes(content) && ((stored >> at) & 1) === 0,
        );
        expect(groups.flat()).toEqual(expected);
        expect(groups.filter(({ length }) => length > size)).toEqual([]);
        if (stored === 0 && String(wanted) === String(old)) expect(runs).toHaveLength(1);
      },
    ),
    { examples: [[[0, 0, 0], [0, 0, 0], 0, 2]] },
  );
});
