/**
 * The disk fails for a moment while an image arrives, and Linux tells that once: to another program, or to another commit.
 * What is committed after that is on the disk all the same.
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

/** So few files are synced one by one, so many with their file system. */
const SIZES = [3, 70];

const gardenOf = (files: number): Garden =>
  Object.fromEntries(Array.from({ length: files }, (_, at) => [`sub/file${at}`, `text ${at}`]));

/** A world with an upload in it that has come as far as its commit. */
function arrived(files: number): { world: SimWorld; asked: Upload; commit: DiskRequest } {
  const world = simWorld("weak");
  const asked = { sealed: sealedOf(world, gardenOf(files)) };
  return { world, asked, commit: upToCommit(world, asked) };
}

/** What a power cut leaves at the path, after the start that comes after it. */
function left(world: SimWorld): ReadonlyMap<string, string> {
  world.disk.crash(belowOf(1));
  started(world);
  return treeBelow(world.tree(world.roots.images), "group/app");
}

test.each(SIZES)("another program is told, and the image of %d files is not committed", (files) => {
  const { world, asked, commit } = arrived(files);
  world.disk.loseWrites(true);
  expect(codeOf(run(world, commit))).toBe("io");
  upload(world, asked); // what was lost is written again
  expect(left(world)).toEqual(grown(gardenOf(files)));
});

test.each(SIZES)("the commit of another image is told, and neither of %d files is committed", (files) => {
  const { world, asked, commit } = arrived(files);
  const place = placeAt(world, "/key/group/other" as VPath);
  const other = upToCommit(world, { ...asked, place, stage: "s2" });
  world.disk.loseWrites(false);
  expect([codeOf(run(world, other)), codeOf(run(world, commit))]).toEqual(["io", "io"]);
  upload(world, asked);
  expect(left(world)).toEqual(grown(gardenOf(files)));
});

test.each(SIZES)(
  "the commit that is told is killed, and what it leaves of %d files is written again",
  (files) => {
    const { world, asked, commit } = arrived(files);
    world.disk.loseWrites(true);
    const discarding = new Error("killed");
    world.disk.setFaultHook((call) => {
      if (call.call === "rename") throw discarding;
      return null;
    });
    expect(() => run(world, commit)).toThrow(discarding);
    world.disk.setFaultHook(null);
    restarted(world);
    expect(upload(world, asked).blocks).toBe(0); // nothing is fetched again
    expect(left(world)).toEqual(grown(gardenOf(files)));
  },
);

test.each(SIZES)("what an operator has copied to the path lasts when it counts: %d files", (files) => {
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
});

/** As `cp` does it, which syncs nothing. */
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

test.each(SIZES)("what the memory has dropped with its error is missed after the sync: %d files", (files) => {
  const { world, asked, commit } = arrived(files);
  let isDropped = false;
  world.disk.setFaultHook((call) => {
    // Before the first sync all was as it should be.
    if (!isDropped && call.call.startsWith("sync")) {
      isDropped = true;
      world.disk.loseWrites(true);
      world.disk.dropMemory();
    }
    return null;
  });
  expect(codeOf(run(world, commit))).not.toBe("fine");
  upload(world, asked);
  expect(left(world)).toEqual(grown(gardenOf(files)));
});

test("what was written and is on the disk is not read again", () => {
  const { world, commit } = arrived(70);
  expect(readsOf(world, commit)).toBe(0);
  expect(left(world)).toEqual(grown(gardenOf(70)));
});

test.each(["a restart", "another program's error"])("all is read again after %s", (what) => {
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

test("a file that another program has written to is read again", () => {
  const { world, commit } = arrived(70);
  inFolder(world, world.roots.images, "group/.tmp.app.s1/sub", (dir) =>
    calls.using(calls.openForWrite(dir, fileName("file7")), (file) =>
      calls.write(file, 0, Uint8Array.from(Buffer.from("text 8"))),
    ),
  );
  expect(codeOf(run(world, commit))).toBe("stage_incomplete");
});

/** How many files a request digests. */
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
