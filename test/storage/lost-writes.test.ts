/**
 * Tests transient write-back errors during a download. Linux reports such an error only once, possibly to another
 * process or another commit. Any image that is committed afterwards must still be durable.
 */
import { expect, test } from "vitest";
import type { StorageProgram } from "../../kernel/storage/call.ts";
import * as calls from "../../kernel/storage/calls.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import { runProgram } from "../../kernel/storage/run.ts";
import type { VPath } from "../../kernel/ids.ts";
import {
  belowOf,
  codeOf,
  fileName,
  type Garden,
  grown,
  inFolder,
  placeAt,
  restarted,
  run,
  sealedOf,
  simWorld,
  type SimWorld,
  started,
  below as treeBelow,
  type Upload,
  upload,
  upToCommit,
} from "./world.ts";

/** File counts for both sync strategies: a small stage is synced file by file, and a large one with `syncfs`. */
const SIZES = [3, 70];

const gardenOf = (files: number): Garden =>
  Object.fromEntries(Array.from({ length: files }, (_, at) => [`sub/file${at}`, `text ${at}`]));

/** Returns a world with an upload that is complete except for its commit. */
function arrived(files: number): { world: SimWorld; uploadSpec: Upload; commit: DiskRequest } {
  const world = simWorld("weak");
  const asked = { sealed: sealedOf(world, gardenOf(files)) };
  return { world, uploadSpec: asked, commit: upToCommit(world, asked) };
}

/** Cuts the power, runs startup recovery, and returns the tree at the image's path. */
function left(world: SimWorld): ReadonlyMap<string, string> {
  world.disk.crash(belowOf(1));
  started(world);
  return treeBelow(world.tree(world.roots.images), "group/app");
}

test.each(SIZES)(
  "fails the commit of %d files when another process consumed the write-back error",
  (files) => {
    const { world, uploadSpec: asked, commit } = arrived(files);
    world.disk.loseWrites(true);
    expect(codeOf(run(world, commit))).toBe("io");
    upload(world, asked); // the retry writes the lost data again
    expect(left(world)).toEqual(grown(gardenOf(files)));
  },
);

test.each(SIZES)(
  "fails both commits of %d files when the first one consumes the write-back error",
  (files) => {
    const { world, uploadSpec: asked, commit } = arrived(files);
    const place = placeAt(world, "/key/group/other" as VPath);
    const other = upToCommit(world, { ...asked, place, stage: "s2" });
    world.disk.loseWrites(false);
    expect([codeOf(run(world, other)), codeOf(run(world, commit))]).toEqual(["io", "io"]);
    upload(world, asked);
    expect(left(world)).toEqual(grown(gardenOf(files)));
  },
);

test.each(SIZES)("rewrites a stage of %d files after the commit that saw the error was killed", (files) => {
  const { world, uploadSpec: asked, commit } = arrived(files);
  world.disk.loseWrites(true);
  const discarding = new Error("killed");
  world.disk.setFaultHook((call) => {
    if (call.call === "rename") throw discarding;
    return null;
  });
  expect(() => run(world, commit)).toThrow(discarding);
  world.disk.setFaultHook(null);
  restarted(world);
  expect(upload(world, asked).blocks).toBe(0); // no block is downloaded again
  expect(left(world)).toEqual(grown(gardenOf(files)));
});

test.each(SIZES)(
  "syncs a tree of %d files that an operator copied to the path before treating it as committed",
  (files) => {
    for (const ends of ["a commit", "a start"]) {
      const { world, commit } = arrived(files);
      runProgram(world.fs, copied(world, gardenOf(files)));
      if (ends === "a commit") expect(codeOf(run(world, commit))).toBe("fine");
      else {
        const { found } = restarted(world);
        expect(found[0]?.committed).not.toBeNull();
      }
      expect(left(world), ends).toEqual(grown(gardenOf(files)));
    }
  },
);

/** Copies a tree to the image's path without syncing, as `cp` does. */
function* copied(world: SimWorld, garden: Garden): StorageProgram<void> {
  const group = yield* calls.openDirectory(yield* calls.root(world.roots.images), fileName("group"));
  yield* calls.makeDirectory(group, fileName("app"));
  const app = yield* calls.openDirectory(group, fileName("app"));
  yield* calls.makeDirectory(app, fileName("sub"));
  const sub = yield* calls.openDirectory(app, fileName("sub"));
  for (const [path, text] of Object.entries(garden)) {
    const file = yield* calls.createFile(sub, fileName(path.slice("sub/".length)));
    yield* calls.write(file, 0, Uint8Array.from(Buffer.from(typeof text === "string" ? text : "")));
  }
}

test.each(SIZES)(
  "fails the commit of %d files when the page cache drops lost writes together with their error",
  (files) => {
    const { world, uploadSpec: asked, commit } = arrived(files);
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
    expect(codeOf(run(world, commit))).not.toBe("fine");
    upload(world, asked);
    expect(left(world)).toEqual(grown(gardenOf(files)));
  },
);

test("does not reread a large stage that was written and synced without errors", () => {
  const { world, commit } = arrived(70);
  expect(readsOf(world, commit)).toBe(0);
  expect(left(world)).toEqual(grown(gardenOf(70)));
});

test.each(["a restart", "another program's error"])("rereads every staged file after %s", (what) => {
  const { world, commit } = arrived(70);
  if (what === "a restart") world.restart();
  else {
    inFolder(world, world.roots.images, "", function* (top) {
      yield* calls.syncFileSystem(top);
      yield* calls.write(yield* calls.createFile(top, fileName("other")), 0, Uint8Array.of(1));
    });
    world.disk.loseWrites(true);
  }
  expect(readsOf(world, commit)).toBe(70);
});

test("detects a staged file that another process has overwritten", () => {
  const { world, commit } = arrived(70);
  inFolder(world, world.roots.images, "group/.tmp.app.s1/sub", (dir) =>
    calls.using(calls.openForWrite(dir, fileName("file7")), (file) =>
      calls.write(file, 0, Uint8Array.from(Buffer.from("text 8"))),
    ),
  );
  expect(codeOf(run(world, commit))).toBe("stage_incomplete");
});

/** Runs a request and returns the number of files that it hashes. */
function readsOf(world: SimWorld, request: DiskRequest): number {
  let reads = 0;
  world.disk.setFaultHook((call) => {
    if (call.call === "digest_blocks") reads += 1;
    return null;
  });
  expect(codeOf(run(world, request))).toBe("fine");
  world.disk.setFaultHook(null);
  return reads;
}
