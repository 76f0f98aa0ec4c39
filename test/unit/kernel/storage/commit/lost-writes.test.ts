/**
 * Tests transient write-back errors during a download. Linux reports such an error only once, possibly to another
 * process or another commit. Any image that is committed afterwards must still be durable.
 */
import { expect, test } from "vitest";
import type { StorageRoutine } from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import { runRoutine } from "../../../../../kernel/storage/io/interpreter.ts";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import {
  createSeededRandom,
  resultCodeOf,
  fileName,
  type TreeSpec,
  expectedEntriesOf,
  inDirectory,
  locationAt,
  restartAndRecover,
  runDiskRequest,
  sealTree,
  createSimWorld,
  type SimStorageWorld,
  runStartup,
  entriesBelow,
  type UploadSpec,
  runUpload,
  uploadUntilCommit,
} from "../storage-fixtures.ts";

/** File counts for both sync strategies: a small stage is synced file by file, and a large one with `syncfs`. */
const FILE_COUNTS = [3, 70];

const treeSpecOf = (files: number): TreeSpec =>
  Object.fromEntries(Array.from({ length: files }, (_, at) => [`sub/file${at}`, `text ${at}`]));

/** Returns a world with an upload that is complete except for its commit. */
function setUpBeforeCommit(files: number): {
  world: SimStorageWorld;
  uploadSpec: UploadSpec;
  commit: DiskRequest;
} {
  const world = createSimWorld("weak");
  const uploadSpec = { sealed: sealTree(world, treeSpecOf(files)) };
  return { world, uploadSpec, commit: uploadUntilCommit(world, uploadSpec) };
}

/** Cuts the power, runs startup recovery, and returns the tree at the image's path. */
function treeAfterPowerCut(world: SimStorageWorld): ReadonlyMap<string, string> {
  world.disk.crash(createSeededRandom(1));
  runStartup(world);
  return entriesBelow(world.tree(world.roots.images), "group/app");
}

test.each(FILE_COUNTS)(
  "a commit of %d files fails after lost disk writes, even if Linux reported the error only to another process",
  (files) => {
    const { world, uploadSpec, commit } = setUpBeforeCommit(files);
    world.disk.loseWrites(true);
    expect(resultCodeOf(runDiskRequest(world, commit))).toBe("io");
    runUpload(world, uploadSpec); // the retry writes the lost data again
    expect(treeAfterPowerCut(world)).toEqual(expectedEntriesOf(treeSpecOf(files)));
  },
);

test.each(FILE_COUNTS)(
  "two commits of %d files both fail after lost disk writes, although Linux reports the error only to the first",
  (files) => {
    const { world, uploadSpec, commit } = setUpBeforeCommit(files);
    const place = locationAt(world, "/key/group/other" as VPath);
    const other = uploadUntilCommit(world, { ...uploadSpec, place, stage: "s2" });
    world.disk.loseWrites(false);
    expect([resultCodeOf(runDiskRequest(world, other)), resultCodeOf(runDiskRequest(world, commit))]).toEqual(
      ["io", "io"],
    );
    runUpload(world, uploadSpec);
    expect(treeAfterPowerCut(world)).toEqual(expectedEntriesOf(treeSpecOf(files)));
  },
);

test.each(FILE_COUNTS)(
  "a stage of %d files is written again when the server was killed just after its commit detected lost disk writes",
  (files) => {
    const { world, uploadSpec, commit } = setUpBeforeCommit(files);
    world.disk.loseWrites(true);
    const killed = new Error("killed");
    world.disk.setFaultHook((call) => {
      if (call.call === "rename") throw killed;
      return null;
    });
    expect(() => runDiskRequest(world, commit)).toThrow(killed);
    world.disk.setFaultHook(null);
    restartAndRecover(world);
    expect(runUpload(world, uploadSpec).blocks).toBe(0); // no block is downloaded again
    expect(treeAfterPowerCut(world)).toEqual(expectedEntriesOf(treeSpecOf(files)));
  },
);

test.each(FILE_COUNTS)(
  "syncs a tree of %d files that an operator copied to the path before treating it as committed",
  (files) => {
    for (const finishedBy of ["a commit", "a start"]) {
      const { world, commit } = setUpBeforeCommit(files);
      runRoutine(world.fs, copyWithoutSync(world, treeSpecOf(files)));
      if (finishedBy === "a commit") expect(resultCodeOf(runDiskRequest(world, commit))).toBe("fine");
      else {
        const { found } = restartAndRecover(world);
        expect(found[0]?.committed).not.toBeNull();
      }
      expect(treeAfterPowerCut(world), finishedBy).toEqual(expectedEntriesOf(treeSpecOf(files)));
    }
  },
);

/** Copies a tree to the image's path without syncing, as `cp` does. */
function* copyWithoutSync(world: SimStorageWorld, treeSpec: TreeSpec): StorageRoutine<void> {
  const group = yield* calls.openDirectory(yield* calls.root(world.roots.images), fileName("group"));
  yield* calls.makeDirectory(group, fileName("app"));
  const app = yield* calls.openDirectory(group, fileName("app"));
  yield* calls.makeDirectory(app, fileName("sub"));
  const sub = yield* calls.openDirectory(app, fileName("sub"));
  for (const [path, text] of Object.entries(treeSpec)) {
    const file = yield* calls.createFile(sub, fileName(path.slice("sub/".length)));
    yield* calls.write(file, 0, Uint8Array.from(Buffer.from(typeof text === "string" ? text : "")));
  }
}

test.each(FILE_COUNTS)(
  "a commit of %d files fails when Linux drops lost writes from the page cache without reporting an error",
  (files) => {
    const { world, uploadSpec, commit } = setUpBeforeCommit(files);
    let isDropped = false;
    world.disk.setFaultHook((call) => {
      // Lose the writes only at the first sync, so that every earlier check passes.
      if (!isDropped && call.call.startsWith("sync")) {
        isDropped = true;
        world.disk.loseWrites(true);
        world.disk.dropCaches();
      }
      return null;
    });
    expect(resultCodeOf(runDiskRequest(world, commit))).not.toBe("fine");
    runUpload(world, uploadSpec);
    expect(treeAfterPowerCut(world)).toEqual(expectedEntriesOf(treeSpecOf(files)));
  },
);

test("a commit does not reread a large stage that was written and synced without errors", () => {
  const { world, commit } = setUpBeforeCommit(70);
  expect(countHashedFiles(world, commit)).toBe(0);
  expect(treeAfterPowerCut(world)).toEqual(expectedEntriesOf(treeSpecOf(70)));
});

test.each(["a restart", "another program's error"])(
  "a commit rereads every staged file to verify it after %s",
  (cause) => {
    const { world, commit } = setUpBeforeCommit(70);
    if (cause === "a restart") world.restart();
    else {
      inDirectory(world, world.roots.images, "", function* (top) {
        yield* calls.syncFileSystem(top);
        yield* calls.write(yield* calls.createFile(top, fileName("other")), 0, Uint8Array.of(1));
      });
      world.disk.loseWrites(true);
    }
    expect(countHashedFiles(world, commit)).toBe(70);
  },
);

test("a commit fails when another process has overwritten a staged file", () => {
  const { world, commit } = setUpBeforeCommit(70);
  inDirectory(world, world.roots.images, "group/.tmp.app.s1/sub", (dir) =>
    calls.using(calls.openForWrite(dir, fileName("file7")), (file) =>
      calls.write(file, 0, Uint8Array.from(Buffer.from("text 8"))),
    ),
  );
  expect(resultCodeOf(runDiskRequest(world, commit))).toBe("stage_incomplete");
});

/** Runs a request and returns the number of files that it hashes. */
function countHashedFiles(world: SimStorageWorld, request: DiskRequest): number {
  let reads = 0;
  world.disk.setFaultHook((call) => {
    if (call.call === "digest_blocks") reads += 1;
    return null;
  });
  expect(resultCodeOf(runDiskRequest(world, request))).toBe("fine");
  world.disk.setFaultHook(null);
  return reads;
}
