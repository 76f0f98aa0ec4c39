/**
 * Tests the detection of files that a hook has modified in a new version's tree. Unchanged files are hard-linked to the
 * live image, so such a write damages that image too.
 */
import { beforeEach, describe, expect, test } from "vitest";
import type { FsCall, Handle, StorageRoutine } from "../../../../../kernel/storage/io/syscall-types.ts";
import {
  link,
  openFile,
  openForWrite,
  setMode,
  unlink,
  using,
  write,
} from "../../../../../kernel/storage/io/syscalls.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import {
  entriesBelow,
  mustRun,
  fileName,
  useFreshWorld,
  inDirectory,
  PATH,
  locationAt,
  uploadTree,
  runDiskRequest,
  type SealedSource,
  sealTree,
  uploadUntilCommit,
  FUTURE_WALL_MS,
  withCallObserver,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const FIRST = { version: "first", "sub/same": "bytes", "sub/other": "x", "to-it": { to: "version" } };
const SECOND = { ...FIRST, version: "second", new: "n" };

describe.each(STORAGE_WORLDS)("$world", ({ world: name, make }) => {
  const world = useFreshWorld(make);
  let first: SealedSource;
  let second: SealedSource;
  let since: number;
  beforeEach(() => {
    first = uploadTree(world, FIRST);
    second = sealTree(world, SECOND);
    since = stageUpload(second);
  });

  /**
   * Runs an upload up to the point where the `check` hook would see its tree. Returns the time at which the stage
   * became ready.
   */
  function stageUpload(next: SealedSource): number {
    const place = locationAt(world);
    const { image } = next.index;
    const sources = [{ path: PATH, image: first.index.image }];
    uploadUntilCommit(world, { sealed: next, stage: "s2", mode: "replace", sources });
    const ready = mustRun(world, "ready", {
      kind: "ready_stage",
      place,
      image,
      stage: "s2",
      wall: FUTURE_WALL_MS,
    });
    return ready.at ?? 0;
  }

  const findWrittenRequest = ({ index: { image } }: SealedSource, stage: string | null): DiskRequest => ({
    kind: "find_written",
    place: locationAt(world),
    image,
    stage,
    since,
  });
  const writtenIn = (tree: SealedSource, stage: string | null) => {
    const { files, others } = mustRun(world, "written", findWrittenRequest(tree, stage));
    return { files, others };
  };

  /** Runs `act` in a directory of the staged tree, as a hook would. */
  function runAsHook(directory: readonly string[], act: (dir: Handle) => StorageRoutine<void>): void {
    inDirectory(world, world.roots.images, ["group", ".tmp.app.s2", ...directory].join("/"), act);
  }
  const overwrite = (name: string, text: string) => (dir: Handle) =>
    using(openForWrite(dir, fileName(name)), (file) => write(file, 0, Buffer.from(text)));

  test("a hook's same-size write to a hard-linked file is detected in both the stage and the live image", () => {
    runAsHook(["sub"], overwrite("same", "BYTES"));
    expect(entriesBelow(world.tree(world.roots.images), "group/app/sub").get("same")).toBe("644 BYTES");
    expect(writtenIn(second, "s2")).toEqual({ files: ["/sub/same"], others: [] });
    expect(writtenIn(first, null)).toEqual({ files: ["/sub/same"], others: [] });
  });

  test("the check after a hook detects writes to new files, changed file modes and added entries", () => {
    runAsHook([], overwrite("new", "N"));
    runAsHook(["sub"], function* (dir) {
      yield* using(openFile(dir, fileName("other")), (file) => setMode(file, 0o600));
      yield* using(openFile(dir, fileName("same")), (file) => link(file, dir, fileName("copy")));
    });
    expect(writtenIn(second, "s2")).toEqual({ files: ["/new", "/sub/other"], others: ["/sub/copy"] });
    expect(writtenIn(first, null)).toEqual({ files: ["/sub/other"], others: [] });
  });

  test("the check after a hook ignores a file that the hook rewrote with the same content", () => {
    runAsHook(["sub"], overwrite("same", "bytes"));
    expect(writtenIn(second, "s2")).toEqual({ files: [], others: [] });
  });

  test("the check after a hook stats each entry once and reads no file when the hook changed nothing", () => {
    // The simulated disk's clock uses different units from the times that a server sets.
    if (name === "real file system") relink();
    const recordedCalls: FsCall[] = [];
    const result = runDiskRequest(
      withCallObserver(world, (call) => void recordedCalls.push(call)),
      findWrittenRequest(second, "s2"),
    );
    expect(result).toMatchObject({ value: { files: [], others: [] } });
    const statedNames = recordedCalls.flatMap((call) => (call.call === "stat_name" ? [call.name] : []));
    expect(statedNames).toEqual(["new", "to-it", "version", "other", "same"]);
    expect(recordedCalls.filter(({ call }) => call === "digest_blocks")).toEqual([]);
  });

  /** Adds and removes a hard link, as happens when another image starts or stops sharing the file. */
  function relink(): void {
    runAsHook(["sub"], function* (dir) {
      yield* using(openFile(dir, fileName("same")), (file) => link(file, dir, fileName("copy")));
      yield* unlink(dir, fileName("copy"));
    });
  }
});
