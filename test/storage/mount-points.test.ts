/**
 * Tests that storage routines never touch a volume that is mounted inside an image, and that they work through mounts
 * above it.
 */
import { expect, test } from "vitest";
import { piecesOf } from "../../kernel/index/pieces.ts";
import type { ByteString } from "../../kernel/text.ts";
import { type Descent, NOTHING_INHERITED, type Spare } from "../../kernel/storage/descent.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import { describeWithMounts } from "./mount-worlds.ts";
import {
  below,
  codeOf,
  done,
  type Garden,
  grown,
  isCall,
  failing,
  PATH,
  placeAt,
  plant,
  put,
  requestsOf,
  restarted,
  run,
  type Sealed,
  sealedOf,
  upToCommit,
  type World,
} from "./world.ts";

const FIRST: Garden = { "conf/app.ini": "placeholder", "photos/upload": "data of a volume", "z/last": "1" };
const SECOND: Garden = { ...FIRST, "z/last": "2" };
const MOUNT_POINTS = ["photos", "conf/app.ini"];

function scrub(world: World, { index }: Sealed): readonly (string | null)[] {
  const place = placeAt(world);
  return [
    done(world, "shape", { kind: "scrub_shape", place, image: index.image }).wrong,
    done(world, "scrubbed", { kind: "scrub_blocks", place, ...piecesOf(index, 0, index.blockCount) }).wrong,
  ];
}

/** Commits a version and returns its file generations, so that its tree can later be recycled as a spare tree. */
function putWithDescent(
  world: World,
  garden: Garden,
  nth: number,
  more: Partial<DiskRequest<"prepare_stage">> = {},
): { readonly sealed: Sealed; readonly descent: Descent } {
  const sealed = sealedOf(world, garden);
  const requests = requestsOf(world, {
    sealed,
    stage: `s${nth}`,
    mode: "replace",
    timestamp: 8 + nth,
    sources: more.sources ?? [],
  });
  let inherited = NOTHING_INHERITED;
  for (let next = requests.next(); next.done !== true; ) {
    const request = next.value;
    if (request.kind === "commit") return { sealed, ...done(world, "committed", { ...request, inherited }) };
    const result = run(world, request.kind === "prepare_stage" ? { ...request, ...more } : request);
    if (result.ok && result.value.kind === "stage") inherited = result.value.inherited ?? inherited;
    next = requests.next(result);
  }
  throw new Error("an upload ends with a commit");
}

describeWithMounts((world) => {
  const mountAll = (tree: string): void => {
    for (const path of MOUNT_POINTS) world.mount(`group/${tree}/${path}`);
  };
  const liveTree = () => below(world.tree(world.roots.images), "group/app");

  test("the scrub and the search for hook writes skip mounted volumes, but still find damage next to them", () => {
    const sealed = put(world, FIRST);
    const { image } = sealed.index;
    plant(world, world.roots.images, {}, ["group", "app", "var", "cache"]);
    world.mount("group/app/var/cache");
    mountAll("app");
    expect(scrub(world, sealed)).toEqual([null, null]);
    const written = { kind: "find_written", place: placeAt(world), image, stage: null, since: 0 } as const;
    expect(done(world, "written", written)).toMatchObject({ files: [], others: [] });
    expect(codeOf(run(world, { kind: "list_times", place: placeAt(world), image, from: 0 }))).toBe("fine");
    plant(world, world.roots.images, { last: "?" }, ["group", "app", "z"]);
    expect(scrub(world, sealed)).toEqual([null, "/z/last has different content"]);
    plant(world, world.roots.images, { last: "longer" }, ["group", "app", "z"]);
    expect(scrub(world, sealed)[0]).toBe("/z/last differs");
  });

  test("never serves blocks from a mounted volume", () => {
    put(world, FIRST);
    mountAll("app");
    for (const file of ["/conf/app.ini", "/photos/upload"] as ByteString[]) {
      const where = { place: placeAt(world), stage: null };
      expect(codeOf(run(world, { kind: "read_block", ...where, file, offset: 0, length: 4 }))).toBe(
        "other_device",
      );
      const many = { kind: "read_blocks", ...where, files: [file], offsets: [0], lengths: [4] } as const;
      expect(done(world, "bytes", many).bytes).toHaveLength(0);
    }
  });

  test("the next version reuses nothing from a mounted volume, and deleting the old tree reports the mount", () => {
    const { index } = put(world, FIRST);
    mountAll("app");
    put(world, SECOND, { stage: "s2", mode: "replace", sources: [{ path: PATH, image: index.image }] });
    expect(liveTree()).toEqual(grown(SECOND));
    const deletion = { kind: "delete_old", place: placeAt(world), stage: "s2" } as const;
    for (const _ of ["first attempt", "retry"]) {
      const result = run(world, deletion);
      for (const path of MOUNT_POINTS)
        expect(result).toMatchObject({
          code: "other_device",
          detail: expect.stringContaining(`.tmp.old.app.s2/${path}`),
        });
    }
    expect(world.areVolumesIntact()).toBe(true);
    world.unmountAll();
    done(world, "done", deletion);
    expect([...world.tree(world.roots.images).keys()].filter((path) => path.includes(".tmp."))).toEqual([]);
  });

  test("a tree that is itself a mount point is neither scrubbed nor deleted", () => {
    const { index } = put(world, FIRST);
    put(world, SECOND, { stage: "s2", mode: "replace" });
    world.mount("group/app");
    world.mount("group/.tmp.app.s2");
    const stopped = { code: "other_device", detail: expect.stringContaining("mount point") };
    expect(run(world, { kind: "scrub_shape", place: placeAt(world), image: index.image })).toMatchObject(
      stopped,
    );
    expect(run(world, { kind: "delete_old", place: placeAt(world), stage: "s2" })).toMatchObject(stopped);
    expect(world.areVolumesIntact()).toBe(true);
  });

  test.each(MOUNT_POINTS)("a stage with a mount on %s is neither filled nor committed", (path) => {
    const sealed = sealedOf(world, FIRST);
    const commit = upToCommit(world, { sealed });
    world.mount(`group/.tmp.app.s1/${path}`);
    const resume = {
      kind: "prepare_stage",
      place: commit.place,
      image: commit.image,
      stage: "s1",
      sources: [],
    } as const;
    for (const request of [commit, { ...resume, afresh: false }, { ...resume, afresh: true }])
      expect(codeOf(run(world, request))).toBe("other_device");
    expect(codeOf(run(world, { kind: "abort", place: commit.place, stage: "s1" }))).toBe("other_device");
    expect(world.areVolumesIntact()).toBe(true);
  });

  test("does not recycle a spare tree that contains a bind-mounted file", () => {
    const first = putWithDescent(world, FIRST, 0);
    const after = ({ sealed: { index }, descent: { ages } }: typeof first, spare: Spare | null) => ({
      sources: [{ path: PATH, image: index.image }],
      heritage: { present: { image: index.image, ages }, spare },
    });
    const second = putWithDescent(world, SECOND, 1, after(first, null));
    world.mount("group/.tmp.app.s1/conf/app.ini");
    const spare = { stage: "s1", behind: 1, stamps: first.descent.stamps };
    const { present } = after(second, spare).heritage;
    expect(codeOf(run(world, { kind: "trim_spare", place: placeAt(world), spare, present }))).toBe(
      "other_device",
    );
    const third = putWithDescent(world, FIRST, 2, after(second, spare));
    const read = {
      place: placeAt(world),
      stage: null,
      file: "/conf/app.ini" as ByteString,
      offset: 0,
      length: 4,
    };
    expect(codeOf(run(world, { kind: "read_block", ...read }))).toBe("fine");
    expect(scrub(world, third.sealed)).toEqual([null, null]);
  });

  test("startup finishes an interrupted commit even if volumes were mounted in the meantime", () => {
    const commit = upToCommit(world, { sealed: sealedOf(world, FIRST) });
    expect(run(failing(world, isCall("create_file", ".tmp.app.floor.floor")), commit).ok).toBe(false);
    mountAll("app");
    expect(restarted(world)).toMatchObject({
      found: [{ committed: { image: commit.image }, promised: null }],
      unread: [],
    });
  });

  test("a base directory may be a mount point", () => {
    plant(world, world.roots.images, { group: null });
    world.mount("group");
    const { index } = put(world, FIRST);
    const sealed = put(world, SECOND, {
      stage: "s2",
      mode: "replace",
      sources: [{ path: PATH, image: index.image }],
    });
    expect(scrub(world, sealed)).toEqual([null, null]);
    done(world, "done", { kind: "delete_old", place: placeAt(world), stage: "s2" });
    expect(restarted(world)).toMatchObject({ found: [{ missing: false }], problems: [], unread: [] });
  });
});
