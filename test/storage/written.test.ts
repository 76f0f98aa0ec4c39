/**
 * Tests the detection of files that a hook has modified in a new version's tree. Unchanged files are hard-linked to the
 * live image, so such a write damages that image too.
 */
import { beforeEach, describe, expect, test } from "vitest";
import type { FsCall, Handle, StorageProgram } from "../../kernel/storage/call.ts";
import { link, openFile, openForWrite, setMode, unlink, using, write } from "../../kernel/storage/calls.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import {
  below,
  done,
  fileName,
  freshWorld,
  inFolder,
  PATH,
  placeAt,
  put,
  run,
  type Sealed,
  sealedOf,
  upToCommit,
  WALL,
  watched,
  worlds,
} from "./world.ts";

const FIRST = { version: "first", "sub/same": "bytes", "sub/other": "x", "to-it": { to: "version" } };
const SECOND = { ...FIRST, version: "second", new: "n" };

describe.each(worlds)("$world", ({ world: name, make }) => {
  const world = freshWorld(make);
  let first: Sealed;
  let second: Sealed;
  let since: number;
  beforeEach(() => {
    first = put(world, FIRST);
    second = sealedOf(world, SECOND);
    since = complete(second);
  });

  /**
   * Runs an upload up to the point where the `check` hook would see its tree. Returns the time at which the stage
   * became ready.
   */
  function complete(next: Sealed): number {
    const place = placeAt(world);
    const { image } = next.index;
    const sources = [{ path: PATH, image: first.index.image }];
    upToCommit(world, { sealed: next, stage: "s2", mode: "replace", sources });
    const ready = done(world, "ready", { kind: "ready_stage", place, image, stage: "s2", wall: WALL });
    return ready.at ?? 0;
  }

  const lookAt = ({ index: { image } }: Sealed, stage: string | null): DiskRequest => ({
    kind: "find_written",
    place: placeAt(world),
    image,
    stage,
    since,
  });
  const writtenIn = (tree: Sealed, stage: string | null) => {
    const { files, others } = done(world, "written", lookAt(tree, stage));
    return { files, others };
  };

  /** Runs `act` in a directory of the staged tree, as a hook would. */
  function command(folder: readonly string[], act: (dir: Handle) => StorageProgram<void>): void {
    inFolder(world, world.roots.images, ["group", ".tmp.app.s2", ...folder].join("/"), act);
  }
  const overwrite = (name: string, text: string) => (dir: Handle) =>
    using(openForWrite(dir, fileName(name)), (file) => write(file, 0, Buffer.from(text)));

  test("detects a same-size write in both the stage and the live image", () => {
    command(["sub"], overwrite("same", "BYTES"));
    expect(below(world.tree(world.roots.images), "group/app/sub").get("same")).toBe("644 BYTES");
    expect(writtenIn(second, "s2")).toEqual({ files: ["/sub/same"], others: [] });
    expect(writtenIn(first, null)).toEqual({ files: ["/sub/same"], others: [] });
  });

  test("detects writes to new files, changed modes and added entries", () => {
    command([], overwrite("new", "N"));
    command(["sub"], function* (dir) {
      yield* using(openFile(dir, fileName("other")), (file) => setMode(file, 0o600));
      yield* using(openFile(dir, fileName("same")), (file) => link(file, dir, fileName("copy")));
    });
    expect(writtenIn(second, "s2")).toEqual({ files: ["/new", "/sub/other"], others: ["/sub/copy"] });
    expect(writtenIn(first, null)).toEqual({ files: ["/sub/other"], others: [] });
  });

  test("ignores a file that was rewritten with the same content", () => {
    command(["sub"], overwrite("same", "bytes"));
    expect(writtenIn(second, "s2")).toEqual({ files: [], others: [] });
  });

  test("stats each entry once and reads no file when nothing has changed", () => {
    // The simulated disk's clock uses different units from the times that a server sets.
    if (name === "real file system") relink();
    const made: FsCall[] = [];
    const result = run(
      watched(world, (call) => void made.push(call)),
      lookAt(second, "s2"),
    );
    expect(result).toMatchObject({ value: { files: [], others: [] } });
    const named = made.flatMap((call) => (call.call === "stat_name" ? [call.name] : []));
    expect(named).toEqual(["new", "to-it", "version", "other", "same"]);
    expect(made.filter(({ call }) => call === "digest_blocks")).toEqual([]);
  });

  /** Adds and removes a hard link, as happens when another image starts or stops sharing the file. */
  function relink(): void {
    command(["sub"], function* (dir) {
      yield* using(openFile(dir, fileName("same")), (file) => link(file, dir, fileName("copy")));
      yield* unlink(dir, fileName("copy"));
    });
  }
});
