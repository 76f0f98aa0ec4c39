/** What a command has written into the tree of a new version, whose unchanged files are those of the visible image. */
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

  /** All of an upload up to where a check looks at its tree. */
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

  /** What the command does in a folder of its tree. */
  function command(folder: readonly string[], act: (dir: Handle) => StorageProgram<void>): void {
    inFolder(world, world.roots.images, ["group", ".tmp.app.s2", ...folder].join("/"), act);
  }
  const overwrite = (name: string, text: string) => (dir: Handle) =>
    using(openForWrite(dir, fileName(name)), (file) => write(file, 0, Buffer.from(text)));

  test("a file that keeps its size is found, in the visible image as well", () => {
    command(["sub"], overwrite("same", "BYTES"));
    expect(below(world.tree(world.roots.images), "group/app/sub").get("same")).toBe("644 BYTES");
    expect(writtenIn(second, "s2")).toEqual({ files: ["/sub/same"], others: [] });
    expect(writtenIn(first, null)).toEqual({ files: ["/sub/same"], others: [] });
  });

  test("a file of the new version alone is found there, and so are modes and further names", () => {
    command([], overwrite("new", "N"));
    command(["sub"], function* (dir) {
      yield* using(openFile(dir, fileName("other")), (file) => setMode(file, 0o600));
      yield* using(openFile(dir, fileName("same")), (file) => link(file, dir, fileName("copy")));
    });
    expect(writtenIn(second, "s2")).toEqual({ files: ["/new", "/sub/other"], others: ["/sub/copy"] });
    expect(writtenIn(first, null)).toEqual({ files: ["/sub/other"], others: [] });
  });

  test("the same bytes written again change nothing", () => {
    command(["sub"], overwrite("same", "bytes"));
    expect(writtenIn(second, "s2")).toEqual({ files: [], others: [] });
  });

  test("without a change each name is looked at once, and no file is read", () => {
    if (name === "real descriptors") relink(); // the disk in memory counts its own time in other units than a server sets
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

  /** As when another image begins or ceases to share the file. */
  function relink(): void {
    command(["sub"], function* (dir) {
      yield* using(openFile(dir, fileName("same")), (file) => link(file, dir, fileName("copy")));
      yield* unlink(dir, fileName("copy"));
    });
  }
});
