/**
 * Tests that storage routines never touch a volume that is mounted inside an image, and that they work through mounts
 * above it.
 */
import { expect, test } from "vitest";
import { fileRangesOf } from "../../../../../kernel/core/index/blocks/file-ranges.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import {
  type FileGenerations,
  NOTHING_INHERITED,
  type SpareTree,
} from "../../../../../kernel/storage/reuse/file-generations.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import { describeWithMounts } from "../mount-fixtures.ts";
import {
  entriesBelow,
  resultCodeOf,
  mustRun,
  type TreeSpec,
  expectedEntriesOf,
  isCall,
  withFailingCalls,
  PATH,
  locationAt,
  populateTree,
  uploadTree,
  uploadRequestsOf,
  restartAndRecover,
  runDiskRequest,
  type SealedSource,
  sealTree,
  uploadUntilCommit,
  type StorageWorld,
} from "../storage-fixtures.ts";

const FIRST: TreeSpec = { "conf/app.ini": "placeholder", "photos/upload": "data of a volume", "z/last": "1" };
const SECOND: TreeSpec = { ...FIRST, "z/last": "2" };
const MOUNT_POINTS = ["photos", "conf/app.ini"];

function scrub(world: StorageWorld, { index }: SealedSource): readonly (string | null)[] {
  const place = locationAt(world);
  return [
    mustRun(world, "shape", { kind: "scrub_shape", place, image: index.image }).wrong,
    mustRun(world, "scrubbed", { kind: "scrub_blocks", place, ...fileRangesOf(index, 0, index.blockCount) })
      .wrong,
  ];
}

/** Commits a version and returns its file generations, so that its tree can later be recycled as a spare tree. */
function uploadWithGenerations(
  world: StorageWorld,
  treeSpec: TreeSpec,
  nth: number,
  overrides: Partial<DiskRequest<"prepare_stage">> = {},
): { readonly sealed: SealedSource; readonly descent: FileGenerations } {
  const sealed = sealTree(world, treeSpec);
  const requests = uploadRequestsOf(world, {
    sealed,
    stage: `s${nth}`,
    mode: "replace",
    timestamp: 8 + nth,
    sources: overrides.sources ?? [],
  });
  let inherited = NOTHING_INHERITED;
  for (let next = requests.next(); next.done !== true;) {
    const request = next.value;
    if (request.kind === "commit")
      return { sealed, ...mustRun(world, "committed", { ...request, inherited }) };
    const result = runDiskRequest(
      world,
      request.kind === "prepare_stage" ? { ...request, ...overrides } : request,
    );
    if (result.ok && result.value.kind === "stage") inherited = result.value.inherited ?? inherited;
    next = requests.next(result);
  }
  throw new Error("an upload ends with a commit");
}

describeWithMounts((world) => {
  const mountAll = (tree: string): void => {
    for (const path of MOUNT_POINTS) world.mount(`group/${tree}/${path}`);
  };
  const liveTree = () => entriesBelow(world.tree(world.roots.images), "group/app");

  test("the scrub and the check for files modified by hooks skip volumes mounted inside an image, but still find damage outside them", () => {
    const sealed = uploadTree(world, FIRST);
    const { image } = sealed.index;
    populateTree(world, world.roots.images, {}, ["group", "app", "var", "cache"]);
    world.mount("group/app/var/cache");
    mountAll("app");
    expect(scrub(world, sealed)).toEqual([null, null]);
    const written = { kind: "find_written", place: locationAt(world), image, stage: null, since: 0 } as const;
    expect(mustRun(world, "written", written)).toMatchObject({ files: [], others: [] });
    expect(
      resultCodeOf(runDiskRequest(world, { kind: "list_times", place: locationAt(world), image, from: 0 })),
    ).toBe("fine");
    populateTree(world, world.roots.images, { last: "?" }, ["group", "app", "z"]);
    expect(scrub(world, sealed)).toEqual([null, "/z/last has different content"]);
    populateTree(world, world.roots.images, { last: "longer" }, ["group", "app", "z"]);
    expect(scrub(world, sealed)[0]).toBe("/z/last differs");
  });

  test("never serves blocks from a mounted volume", () => {
    uploadTree(world, FIRST);
    mountAll("app");
    for (const file of ["/conf/app.ini", "/photos/upload"] as ByteString[]) {
      const where = { place: locationAt(world), stage: null };
      expect(
        resultCodeOf(runDiskRequest(world, { kind: "read_block", ...where, file, offset: 0, length: 4 })),
      ).toBe("other_device");
      const many = { kind: "read_blocks", ...where, files: [file], offsets: [0], lengths: [4] } as const;
      expect(mustRun(world, "bytes", many).bytes).toHaveLength(0);
    }
  });

  test("replacing an image reuses no files from a volume mounted inside it, and deleting the old tree reports the mount point", () => {
    const { index } = uploadTree(world, FIRST);
    mountAll("app");
    uploadTree(world, SECOND, {
      stage: "s2",
      mode: "replace",
      sources: [{ path: PATH, image: index.image }],
    });
    expect(liveTree()).toEqual(expectedEntriesOf(SECOND));
    const deletion = { kind: "delete_old", place: locationAt(world), stage: "s2" } as const;
    for (const _ of ["first attempt", "retry"]) {
      const result = runDiskRequest(world, deletion);
      for (const path of MOUNT_POINTS)
        expect(result).toMatchObject({
          code: "other_device",
          detail: expect.stringContaining(`.tmp.old.app.s2/${path}`),
        });
    }
    expect(world.areVolumesIntact()).toBe(true);
    world.unmountAll();
    mustRun(world, "done", deletion);
    expect([...world.tree(world.roots.images).keys()].filter((path) => path.includes(".tmp."))).toEqual([]);
  });

  test("a tree that is itself a mount point is neither scrubbed nor deleted", () => {
    const { index } = uploadTree(world, FIRST);
    uploadTree(world, SECOND, { stage: "s2", mode: "replace" });
    world.mount("group/app");
    world.mount("group/.tmp.app.s2");
    const mountPointError = { code: "other_device", detail: expect.stringContaining("mount point") };
    expect(
      runDiskRequest(world, { kind: "scrub_shape", place: locationAt(world), image: index.image }),
    ).toMatchObject(mountPointError);
    expect(
      runDiskRequest(world, { kind: "delete_old", place: locationAt(world), stage: "s2" }),
    ).toMatchObject(mountPointError);
    expect(world.areVolumesIntact()).toBe(true);
  });

  test.each(MOUNT_POINTS)(
    "a stage is neither resumed nor committed when a volume is mounted on %s inside it",
    (path) => {
      const sealed = sealTree(world, FIRST);
      const commit = uploadUntilCommit(world, { sealed });
      world.mount(`group/.tmp.app.s1/${path}`);
      const resume = {
        kind: "prepare_stage",
        place: commit.place,
        image: commit.image,
        stage: "s1",
        sources: [],
      } as const;
      for (const request of [commit, { ...resume, afresh: false }, { ...resume, afresh: true }])
        expect(resultCodeOf(runDiskRequest(world, request))).toBe("other_device");
      expect(resultCodeOf(runDiskRequest(world, { kind: "abort", place: commit.place, stage: "s1" }))).toBe(
        "other_device",
      );
      expect(world.areVolumesIntact()).toBe(true);
    },
  );

  test("does not recycle a spare tree that contains a bind-mounted file", () => {
    const first = uploadWithGenerations(world, FIRST, 0);
    const reuseOptionsAfter = (
      { sealed: { index }, descent: { ages } }: typeof first,
      spare: SpareTree | null,
    ) => ({
      sources: [{ path: PATH, image: index.image }],
      heritage: { present: { image: index.image, ages }, spare },
    });
    const second = uploadWithGenerations(world, SECOND, 1, reuseOptionsAfter(first, null));
    world.mount("group/.tmp.app.s1/conf/app.ini");
    const spare = { stage: "s1", behind: 1, stamps: first.descent.stamps };
    const { present } = reuseOptionsAfter(second, spare).heritage;
    expect(
      resultCodeOf(runDiskRequest(world, { kind: "trim_spare", place: locationAt(world), spare, present })),
    ).toBe("other_device");
    const third = uploadWithGenerations(world, FIRST, 2, reuseOptionsAfter(second, spare));
    const read = {
      place: locationAt(world),
      stage: null,
      file: "/conf/app.ini" as ByteString,
      offset: 0,
      length: 4,
    };
    expect(resultCodeOf(runDiskRequest(world, { kind: "read_block", ...read }))).toBe("fine");
    expect(scrub(world, third.sealed)).toEqual([null, null]);
  });

  test("startup finishes an interrupted commit even if volumes were mounted in the meantime", () => {
    const commit = uploadUntilCommit(world, { sealed: sealTree(world, FIRST) });
    expect(
      runDiskRequest(withFailingCalls(world, isCall("create_file", ".tmp.app.floor.floor")), commit).ok,
    ).toBe(false);
    mountAll("app");
    expect(restartAndRecover(world)).toMatchObject({
      found: [{ committed: { image: commit.image }, promised: null }],
      unread: [],
    });
  });

  test("images can be uploaded and replaced in a base directory that is a mount point", () => {
    populateTree(world, world.roots.images, { group: null });
    world.mount("group");
    const { index } = uploadTree(world, FIRST);
    const sealed = uploadTree(world, SECOND, {
      stage: "s2",
      mode: "replace",
      sources: [{ path: PATH, image: index.image }],
    });
    expect(scrub(world, sealed)).toEqual([null, null]);
    mustRun(world, "done", { kind: "delete_old", place: locationAt(world), stage: "s2" });
    expect(restartAndRecover(world)).toMatchObject({ found: [{ missing: false }], problems: [], unread: [] });
  });
});
