/** Tests when the files of the database are rewritten, ignored or rejected. */
import { describe, expect, test } from "vitest";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import type { ImageId } from "../../../../../kernel/core/model/ids.ts";
import {
  type CachedIndex,
  cacheParsedIndex,
  findParsedIndex,
} from "../../../../../kernel/storage/database/parsed-index-cache.ts";
import { raiseFloor, readFloor } from "../../../../../kernel/storage/database/replay-protection.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import {
  atPath,
  deployTree,
  failAt,
  listPath,
  pathsCalled,
  putPath,
  runForCode,
  stageTree,
  STATES,
} from "../path-fixtures.ts";
import {
  createSimWorld,
  mustRun,
  prepareStageRequest,
  runDiskRequest,
  signedStateOf,
  type StorageWorld,
} from "../storage-fixtures.ts";

const OTHER = "f".repeat(64) as ImageId;

test.each([
  [7, null, 7, 0],
  [6, 5_001, 7, 0],
  [8, null, 8, 1],
  [7, 6_001, 7, 1],
  [7, 5_002, 7, 1],
])(
  "raising a floor of version 7 and tree time 5001 to %i and %s yields %i, in %i writes",
  (timestamp, time, published, writes) => {
    const { world, image } = deployTree();
    atPath(world, `${STATES}/app`, (dir, name) =>
      raiseFloor(dir, name, { image, timestamp: 7 }, { modifiedMs: 5_001, base: dir }),
    );
    const raise = (view: StorageWorld) =>
      atPath(view, `${STATES}/app`, (dir, name) =>
        raiseFloor(dir, name, { image, timestamp }, time === null ? null : { modifiedMs: time, base: dir }),
      );
    expect(pathsCalled(world, "write", raise)).toHaveLength(writes);
    expect(atPath(world, `${STATES}/app`, readFloor).published).toEqual({ image, timestamp: published });
  },
);

describe("with version 7 committed and version 8 pending, a revert rewrites", () => {
  const { world, place, image } = deployTree();
  const next = stageTree(world, { file: "new" }).image;
  const snapshot = world.disk.snapshot();
  const pending = { state: signedStateOf(next, 8), stage: "s2", mode: "replace" } as const;
  const versionAt = (timestamp: number) => ({
    committed: { state: signedStateOf(image, timestamp) },
    published: { image, timestamp },
  });

  test.each<[string, Partial<DiskRequest<"revert_records">>, string[]]>([
    ["nothing that matches the catalog", {}, []],
    ["the record of another stage", { pending: { ...pending, stage: "s3" } }, ["new.state"]],
    ["the record of a repair", { pending: { ...pending, state: signedStateOf(image, 7) } }, ["new.state"]],
    [
      "a record with a later signature",
      { pending: { ...pending, state: signedStateOf(next, 7) } },
      ["new.state"],
    ],
    ["a re-signed state, and then the floor", versionAt(6), ["state", "floor"]],
    ["nothing of an image that was not re-signed", { ...versionAt(6), resignedImages: [OTHER] }, []],
    ["nothing that is older than the catalog", versionAt(8), []],
    ["no state of another image", { committed: { state: signedStateOf(OTHER, 6) } }, []],
    ["nothing that the catalog never loaded", { committed: null, published: null, pending: null }, []],
  ])("%s", (_, fields, files) => {
    world.disk.restore(snapshot);
    const request = {
      kind: "revert_records",
      place,
      ...versionAt(7),
      pending,
      refusedStages: [],
      resignedImages: [image],
      ...fields,
    } as const;
    const synced = pathsCalled(world, "sync", (view) => mustRun(view, "done", request));
    expect(synced.flatMap((path) => /\.tmp\.app\.(.*)\.\w+$/.exec(path)?.[1] ?? [])).toEqual(files);
    expect(synced.filter((path) => path === STATES)).toHaveLength(files.length + 1);
  });
});

test("the temporary files of a killed process neither block an upload record nor remain", () => {
  const { world, place, image } = deployTree();
  stageTree(world, { file: "new" });
  for (const tag of ["s3", "before"]) putPath(world, `${STATES}/.tmp.app.new.state.${tag}`, "?");
  mustRun(world, "done", {
    kind: "put_promise",
    place,
    stage: "s3",
    mode: "replace",
    state: signedStateOf(image, 9),
  });
  expect(listPath(world, STATES)).toEqual(["app.floor", "app.new.state", "app.state"]);
});

test.each([
  ["a/b.hook", 4096, ["/key/a/b"]],
  ["a.hook/b.hook", 1, ["/key/a.hook/b"]],
  ["b.hook", 4097, []],
  [".b.hook", 1, []],
  ["b.other", 1, []],
  ["\xff.hook", 1, []],
])("the file %s of %i bytes holds the hook state of %j", (file, size, paths) => {
  const world = createSimWorld("weak");
  putPath(world, `/db/hooks/key/${file}`, new Uint8Array(size));
  expect(mustRun(world, "marks", { kind: "read_marks", key: "key" }).marks.map(({ path }) => path)).toEqual(
    paths,
  );
});

test("lists only the indexes that have their proper name and directory", () => {
  const world = createSimWorld("weak");
  for (const file of [`ff/${OTHER}.ds1`, `ff/${OTHER}.ds2`, `ff/${"e".repeat(64)}.ds1`, "ff/ff.ds1", "fff/x"])
    putPath(world, `/db/indexes/${file}`, "?");
  expect(mustRun(world, "folders", { kind: "list_index_folders" }).folders).toEqual(["ff"]);
  expect(mustRun(world, "images", { kind: "list_indexes", folder: "ff" }).images).toEqual([OTHER]);
});

test("a missing index yields the checksums of an older one only if that is readable and large enough", () => {
  const { world, image, text } = deployTree();
  const load = (like: ImageId, bytesMin: number, view: StorageWorld = world) =>
    runForCode(view, { kind: "load_index", image: OTHER, orSumsOf: { like, bytesMin } });
  expect([load(image, text.length), load(image, text.length + 1), load(OTHER, 0)]).toEqual([
    "fine",
    "index_missing",
    "index_missing",
  ]);
  expect(load(image, 0, failAt(world, "open_directory /db/indexes/ff"))).toBe("io");
});

test("rejects an index that cannot be rebuilt, verified or sent as text", () => {
  const { world, place, image, text } = deployTree({ "\xff": "1" });
  const difference = Uint8Array.of(255);
  const cases: [DiskRequest, object][] = [
    [{ kind: "join_index", like: OTHER, difference }, { detail: "the older index is no longer readable" }],
    [
      { kind: "join_index", like: image, difference },
      { detail: "the delta does not apply to the older index" },
    ],
    [{ kind: "check_index", text: difference }, { detail: "no footer" }],
    [{ kind: "check_index", text: text.with(text.length - 70, 0) }, { code: "index_invalid" }],
    [{ kind: "store_index", image: OTHER, text, like: image }, { code: "index_invalid" }],
    [{ kind: "read_index", image }, { ok: true }],
    [{ kind: "read_index", image, textOnly: true }, { code: "index_not_text" }],
    [{ ...prepareStageRequest(place, image, "s2"), textOnly: true }, { code: "index_not_text" }],
  ];
  for (const [request, result] of cases)
    expect(runDiskRequest(world, request), request.kind).toMatchObject(result);
});

test("the parsed-index cache holds 8 MiB of text, and at most two versions of one chain", () => {
  const { index } = deployTree();
  const add = (image: string, mebibytes: number, since?: string): string => {
    const entry = {
      index: { ...index, image, textBytes: mebibytes * 2 ** 20 },
      around: "",
      ...(since && { since: { image: since, runs: [] } }),
    };
    cacheParsedIndex(entry as CachedIndex);
    return "abcdefg"
      .split("")
      .filter((each) => findParsedIndex(each as ImageId, "") !== null)
      .join("");
  };
  expect([
    add("a", 8),
    add("b", 9),
    add("c", 4),
    add("d", 4),
    add("e", 1),
    add("f", 1, "e"),
    add("g", 1, "f"),
  ]).toEqual(["a", "a", "c", "cd", "de", "def", "dfg"]);
});

test.each([
  ["/db/votes/key/.tmp.x", true, false],
  ["/db/votes/key/paths/.tmp.x", true, false],
  ["/db/votes/key/paths/notes", true, true],
  [`/db/votes/key/paths/${"0".repeat(32)}`, false, false],
  ["/db/votes/key/state", false, true],
])("after garbage is written to %s, a voter keeps its token: %s", (path, keepsToken, exists) => {
  const world = createSimWorld("weak");
  const load = (random: string) =>
    mustRun(world, "votes", { kind: "load_votes", key: "key", random }).state.token;
  const before = load("1");
  putPath(world, path, "?");
  expect([load("2") === before, atPath(world, path, calls.statIfPresent) !== null]).toEqual([
    keepsToken,
    exists,
  ]);
});
