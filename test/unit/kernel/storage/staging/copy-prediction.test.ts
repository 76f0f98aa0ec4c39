/**
 * Tests files that a stage must copy instead of hard-linking. Stage preparation reports them in advance, and nothing is
 * copied without reserved space.
 */
import { describe, expect, test } from "vitest";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import { missingBytes, PAGE_BYTES } from "../../../../../kernel/storage/staging/stage-size.ts";
import {
  entriesBelow,
  resultCodeOf,
  mustRun,
  withFailingCalls,
  fileName,
  useFreshWorld,
  type TreeSpec,
  expectedEntriesOf,
  inDirectory,
  PATH,
  locationAt,
  prepareStageRequest,
  uploadTree,
  runDiskRequest,
  type SealedSource,
  sealTree,
  signedStateOf,
  FUTURE_WALL_MS,
  withCallObserver,
  type StorageWorld,
  STORAGE_WORLDS,
  writeBlockRequest,
} from "../storage-fixtures.ts";

const OTHER = "/key/group/other" as VPath;
const FIRST = { "old/a": "12345", same: "same" };
const RENAMED = { "new/a": "12345", same: "same" };
const ONE_COPY = { bytes: 5, blocks: 1, diskBytes: PAGE_BYTES };

describe.each(STORAGE_WORLDS.slice(0, 2))("$world", ({ make }) => {
  const world = useFreshWorld(make);
  const sourceOf = ({ index }: SealedSource, path = PATH) => ({ path, image: index.image });
  const tree = (name: string) => entriesBelow(world.tree(world.roots.images), `group/${name}`);

  /** Accepts a replacement in stage `s3`, and returns the requests that prepare and commit it. */
  function begin(treeSpec: TreeSpec, sources: readonly ReturnType<typeof sourceOf>[]) {
    const sealed = sealTree(world, treeSpec);
    const { image } = sealed.index;
    const staged = { place: locationAt(world), image, stage: "s3" };
    mustRun(world, "done", {
      kind: "put_promise",
      ...staged,
      mode: "replace",
      state: signedStateOf(image, 9_000),
    });
    mustRun(world, "index", { kind: "store_index", image, text: sealed.text });
    const prepare = { ...prepareStageRequest(staged.place, image, "s3"), sources, wall: FUTURE_WALL_MS };
    const commit: DiskRequest<"commit"> = {
      kind: "commit",
      ...staged,
      mode: "replace",
      wall: FUTURE_WALL_MS,
    };
    return { sealed, prepare, commit };
  }

  /** Opens a file below `group` and passes it to `use`, as another process would. */
  function withFile(path: string, use: Parameters<typeof calls.using<void>>[1]): void {
    const slash = path.lastIndexOf("/");
    inDirectory(world, world.roots.images, `group/${path.slice(0, slash)}`, (dir) =>
      calls.using(calls.openFile(dir, fileName(path.slice(slash + 1))), use),
    );
  }

  function addHardLink(path: string): void {
    inDirectory(world, world.roots.images, "", function* (top) {
      withFile(path, (file) => calls.link(file, top, fileName("snapshot")));
      yield* calls.checkpoint();
    });
  }

  test("counts an inode for each new entry and each copy, but none for an unchanged file", () => {
    const { prepare } = begin({ ...RENAMED, empty: "", added: "x" }, [sourceOf(uploadTree(world, FIRST))]);
    expect(mustRun(world, "stage", prepare)).toMatchObject({ newInodes: 3, newLinks: 2, pendingInodes: 1 });
    expect(mustRun(world, "stage", prepare)).toMatchObject({ newInodes: 2, newLinks: 0, pendingInodes: 1 });
  });

  test("preparing or resuming a stage reports that the commit will have to copy a renamed file", () => {
    const { prepare, commit } = begin(RENAMED, [sourceOf(uploadTree(world, FIRST))]);
    const first = mustRun(world, "stage", prepare);
    expect(first).toMatchObject({
      linkedBytes: 4,
      linkedBlocks: 1,
      pendingCopies: ONE_COPY,
      directoryBytes: PAGE_BYTES,
    });
    const resumed = mustRun(world, "stage", prepare);
    expect(resumed).toMatchObject({ linkedBytes: 0, pendingCopies: ONE_COPY });
    expect(resumed.directoryBytes).toBeUndefined();
    expect(resultCodeOf(runDiskRequest(world, { ...commit, copyBytesMax: PAGE_BYTES - 1 }))).toBe(
      "copy_unreserved",
    );
    mustRun(world, "done", { ...commit, copyBytesMax: PAGE_BYTES });
    expect(tree("app")).toEqual(expectedEntriesOf(RENAMED));
  });

  test.each([
    { age: "older", timestamp: 1_000, pendingCopies: ONE_COPY },
    { age: "newer", timestamp: 8_000, pendingCopies: undefined },
  ])(
    "preparing a stage correctly predicts whether the commit must copy a file that is hard-linked from the $age image",
    ({ timestamp, pendingCopies }) => {
      const other = uploadTree(world, { a: "12345" }, { place: locationAt(world, OTHER), timestamp });
      uploadTree(world, { a: "current" }, { timestamp: 5_000 });
      const { prepare, commit } = begin({ a: "12345" }, [sourceOf(other, OTHER)]);
      expect(mustRun(world, "stage", prepare).pendingCopies).toEqual(pendingCopies);
      expect(runDiskRequest(world, { ...commit, copyBytesMax: 0 }).ok).toBe(pendingCopies === undefined);
    },
  );

  test.each(["create_file", "write", "rename"])(
    "a staged file stays a hard link when the %s call fails while the commit is replacing it with a copy",
    (kind) => {
      const treeSpec = { ...RENAMED, "new/.tmp.copy.0": "" };
      const { prepare, commit } = begin(treeSpec, [sourceOf(uploadTree(world, FIRST))]);
      mustRun(world, "stage", prepare);
      const full = withFailingCalls(
        world,
        (call) => call.call === kind && !("name" in call && call.name === ".tmp.copy.0"),
        "no_space",
      );
      expect(resultCodeOf(runDiskRequest(full, commit))).toBe("no_space");
      mustRun(world, "done", { ...commit, again: true });
      expect(tree("app")).toEqual(expectedEntriesOf(treeSpec));
    },
  );

  describe("rollback to a retained version", () => {
    const RETAINED = { "sub/a": "12345", b: "same" };

    function beginRollback() {
      const first = uploadTree(world, RETAINED);
      const second = uploadTree(
        world,
        { b: "same" },
        { stage: "s2", mode: "replace", sources: [sourceOf(first)] },
      );
      const { sealed, prepare, commit } = begin(RETAINED, [sourceOf(second)]);
      const comeback = { kept: "s2", hidden: ["s2"] };
      return {
        sealed,
        prepare: { ...prepare, ...comeback },
        commit: { ...commit, comeback, copyBytesMax: 0 },
      };
    }

    test("needs no copy of files that only the retained tree has", () => {
      const { prepare, commit } = beginRollback();
      expect(mustRun(world, "stage", prepare).pendingCopies).toBeUndefined();
      mustRun(world, "done", commit);
    });

    test("reports that the commit must copy a retained file that has another hard link", () => {
      const { prepare } = beginRollback();
      addHardLink(".tmp.app.s2/sub/a");
      expect(mustRun(world, "stage", prepare)).toMatchObject({ linkedBytes: 4, pendingCopies: ONE_COPY });
    });

    test("copies a retained file whose mode has changed, once there is space for it", () => {
      const { prepare, commit } = beginRollback();
      withFile(".tmp.app.s2/sub/a", (file) => calls.setMode(file, 0o664));
      expect(mustRun(world, "stage", { ...prepare, copyBytesMax: 0 })).toMatchObject({
        reusedBytes: 0,
        hasDeferredCopies: true,
      });
      expect(mustRun(world, "stage", { ...prepare, copyBytesMax: PAGE_BYTES }).reusedBytes).toBe(5);
      mustRun(world, "done", commit);
      expect(tree("app")).toEqual(expectedEntriesOf(RETAINED));
    });

    test.each(["not_permitted", "other_device", "too_many_links"] as const)(
      "copies the retained files when hard-linking them fails with %s",
      (code) => {
        const { prepare, commit } = beginRollback();
        const noLinks = withFailingCalls(world, ({ call }) => call === "link", code);
        expect(mustRun(noLinks, "stage", prepare)).toMatchObject({ linkedBytes: 0, reusedBytes: 9 });
        mustRun(noLinks, "done", commit);
        expect(tree("app")).toEqual(expectedEntriesOf(RETAINED));
      },
    );

    test("does not copy a retained file whose content has changed", () => {
      const { sealed, prepare } = beginRollback();
      inDirectory(world, world.roots.images, "group/.tmp.app.s2/sub", (dir) =>
        calls.using(calls.openForWrite(dir, fileName("a")), (file) => calls.write(file, 0, Uint8Array.of(0))),
      );
      expect(missingBytes(sealed.index, mustRun(world, "stage", prepare).stored)).toBe(PAGE_BYTES);
    });
  });

  /** Returns a world that calls `act` immediately after the first file has been hashed. */
  function afterFirstDigest(act: () => void): StorageWorld {
    let calledSince = -1;
    return withCallObserver(world, ({ call }) => {
      if (calledSince >= 0 || call === "digest_blocks") calledSince += 1;
      if (calledSince === 1) act();
    });
  }

  test("preparing a stage still hard-links an unchanged file that gains another hard link while it is being verified", () => {
    const { prepare } = begin({ a: "12345", b: "new" }, [sourceOf(uploadTree(world, { a: "12345" }))]);
    const racing = afterFirstDigest(() => addHardLink("app/a"));
    // The ctime of a real file system may be too coarse to change within this test.
    let stats = 0;
    const perform: StorageWorld["fs"]["perform"] = (call) => {
      const value = racing.fs.perform(call);
      return call.call === "stat"
        ? ({ ...(value as object), changed: String(stats++) } as typeof value)
        : value;
    };
    expect(mustRun({ ...world, fs: { perform } }, "stage", prepare)).toMatchObject({
      linkedBytes: 5,
      reusedBytes: 0,
    });
  });

  test("refuses to write a block to a staged file that has another hard link, and names the file", () => {
    const { sealed, prepare } = begin({ a: "12345" }, []);
    mustRun(world, "stage", prepare);
    const write = writeBlockRequest(
      { place: prepare.place, stage: "s3", sealed },
      0,
      new TextEncoder().encode("12345"),
    );
    mustRun(world, "done", write);
    addHardLink(".tmp.app.s3/a");
    expect(runDiskRequest(world, write)).toEqual({
      ok: false,
      code: "stage_linked",
      detail: "a has 2 links",
    });
  });
});
