/** Tests what startup reports, deletes and preserves when the database is damaged or unreadable. */
import { describe, expect, test } from "vitest";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import { writeTombstone } from "../../../../../kernel/storage/database/replay-protection.ts";
import { NO_TRANSFER } from "../../../../../kernel/storage/database/transfer-counters.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import type { StartCheck } from "../../../../../kernel/storage/recovery/startup-checks.ts";
import {
  atPath,
  BASE,
  deployTree,
  failAt,
  listPath,
  pathsCalled,
  putPath,
  runForCode,
  STAGED,
  stageTree,
  STATES,
} from "../path-fixtures.ts";
import {
  adoptRequest,
  createSimWorld,
  mustRun,
  PATH,
  populateTree,
  recoverRequest,
  restartAndRecover,
  runDiskRequest,
  runStartup,
  signedStateOf,
  type StorageWorld,
} from "../storage-fixtures.ts";

const adopt = (world: StorageWorld) => mustRun(world, "adopted", adoptRequest(world));
const recover = (world: StorageWorld) => mustRun(world, "recovered", recoverRequest());
const CONFIGURED = { base: "/key", root: "/images", numLevels: 2 };

test("a healthy database yields its images and no optional field", () => {
  const { world, image } = deployTree();
  expect(recover(world)).toEqual({
    kind: "recovered",
    transfer: NO_TRANSFER,
    wasClean: false,
    ranUntil: null,
    listed: [],
    problems: [],
    complete: true,
  });
  const versions = { committed: signedStateOf(image, 7), published: { image, timestamp: 7 } };
  const found = [{ path: PATH, ...versions, missing: false, isOther: false, promised: null, floor: null }];
  expect(adopt(world)).toEqual({
    kind: "adopted",
    found,
    kept: [],
    problems: [],
    unread: [],
    complete: true,
  });
});

describe.each([
  ["garbage", "?"],
  ["a directory", null],
  ["a link", { to: "x" }],
])("a file that is replaced by %s is backed up and reported", (_, entry) => {
  test.each([
    ["x.state", "a state"],
    ["x.new.state", "an upload record"],
    ["x.floor", "a floor"],
  ])("%s", (file, role) => {
    const { world } = deployTree();
    putPath(world, `${STATES}/${file}`, entry);
    const name = `.${file}.backup.r1`;
    const what = `/key/group/x: ${file} cannot be read as ${role}; kept as ${name}`;
    const checks = [{ what, check: { kind: "removed", name } }];
    expect(adopt(world)).toMatchObject({
      found: [{ path: PATH }],
      problems: [what],
      complete: false,
      checks,
    });
    expect(listPath(world, STATES)).toEqual([name, "app.floor", "app.state"]);
  });

  test.each([
    ["time", "when this server last ran is unreadable:"],
    ["transfer", "transfer counters unreadable, start at 0;"],
    ["protected", "the record of the keep lists is unreadable:"],
  ])("%s, without overwriting an earlier backup", (file, text) => {
    const world = createSimWorld("weak");
    for (const tag of ["r1", "r1.1"]) {
      putPath(world, `/db/${file}`, entry);
      world.restart();
      expect(recover(world)).toMatchObject({
        transfer: NO_TRANSFER,
        problems: [`${text} kept as .${file}.backup.${tag}`],
      });
    }
  });

  test.each(["policy", "12"])("the log file %s", (file) => {
    const world = createSimWorld("weak");
    for (const name of [file, ".tmp.1.log", "notes"])
      putPath(world, `/db/records/key/${name}`, name === file ? entry : "?");
    expect(adopt(world).problems).toEqual([
      `/key: the log file ${file} is damaged; kept as .${file}.backup.r1`,
    ]);
    expect(listPath(world, "/db/records/key")).toEqual([`.${file}.backup.r1`, "notes"]);
  });
});

test.each([
  ["/db/signatures/other/x.state", false],
  ["/db/signatures/.copy/x.state", true],
  ["/db/indexes/ab", true],
])("only an unconfigured key makes the inventory incomplete: %s", (path, complete) => {
  const { world } = deployTree();
  putPath(world, path, "?");
  expect(recover(world)).toMatchObject({ complete, problems: [] });
});

test.each([
  [`${STATES}/\xff.state`, '/key/group: state file "\xff.state" does not belong to a valid path'],
  ["/db/signatures/key/\xff/x", '/key: directory "\xff" does not have a valid name'],
])("reports the invalid name in %s, and recovers the other images", (path, what) => {
  const { world } = deployTree();
  putPath(world, path, "?");
  expect(adopt(world)).toMatchObject({ found: [{ path: PATH }], problems: [what] });
});

test.each([
  ["/db/.tmp.x", false],
  ["/db/indexes/ab/.tmp.x", false],
  ["/db/indexes/abc/.tmp.x", true],
  ["/db/history/key/x", false],
  [`${STATES}/.tmp.x`, false],
  [`${BASE}/.tmp.x`, false],
  ["/images/.tmp.probe.old.a", false],
  ["/images/.tmp.x", true],
  ["/images/unknown/.tmp.x", true],
])("deletes only its own leftovers, and reports those that remain: %s", (path, isKept) => {
  const { world } = deployTree();
  putPath(world, path, "?");
  expect(runStartup(failAt(world, `unlink ${path}`)).problems).toEqual(
    isKept ? [] : [expect.stringContaining("cannot delete a leftover")],
  );
  expect(restartAndRecover(world).problems).toEqual([]);
  expect(atPath(world, path, calls.statIfPresent) !== null).toBe(isKept);
});

test.each([
  [".tmp.app.s9", 4, true],
  [".tmp.old.app.s9", 4, true],
  [".tmp.app.s9", 5, false],
  [".tmp.app.S9", 4, false],
  [".tmp.\xff.s9", 4, false],
  [".tmp.old.app.s2", 4, false],
])(
  "defers the deletion of %s with 4 entries at a threshold of %i: %s",
  (name, leftEntriesMin, isDeferred) => {
    const { world } = deployTree();
    stageTree(world, { file: "new" });
    populateTree(world, world.roots.images, { "a/b/c": "", d: "" }, ["group", name]);
    const { left } = mustRun(world, "adopted", { ...adoptRequest(world), leftEntriesMin } as DiskRequest);
    expect(left).toEqual(isDeferred ? [{ path: PATH, stage: "s9" }] : undefined);
    expect(listPath(world, BASE).includes(name)).toBe(isDeferred);
  },
);

test.each([
  ["open_file .*/app.state", [{ committed: null, missing: false }]],
  ["open_file .*/app.floor", [{ published: null, missing: false }]],
  ["open_file .*/app.(state|floor)", []],
  ["open_directory /db/history", [{ missing: false }]],
  [`open_directory ${BASE}`, [{ missing: true }]],
])("keeps every stage and asks for a retry when `%s` fails", (pattern, found) => {
  const { world } = deployTree();
  putPath(world, STAGED, null);
  const result = adopt(failAt(world, pattern));
  expect(result).toMatchObject({ found, problems: [], complete: true });
  expect(result.checks?.[0]).toEqual({
    what: result.unread[0]?.what,
    check: { kind: "readable", ...CONFIGURED },
    cause: expect.objectContaining({ kind: "disk", code: "io" }),
  });
  expect(listPath(world, BASE)).toEqual([".tmp.app.s2", "app"]);
});

test("reports a permanent error as a problem instead of retrying it", () => {
  const { world } = deployTree();
  putPath(world, BASE, "a file");
  expect(adopt(world)).toMatchObject({
    unread: [],
    problems: [expect.stringMatching(/^\/key\/group: /)],
    complete: false,
  });
});

test.each([
  [7, true, false, true],
  [8, true, false, true],
  [6, true, false, false],
  [7, false, false, false],
  [7, true, true, false],
])(
  "a tombstone at %i (unfinished: %s, upload pending: %s) removes version 7: %s",
  (timestamp, removing, isPending, isRemoved) => {
    const { world, image } = deployTree();
    if (isPending) stageTree(world, { file: "new" });
    atPath(world, `${STATES}/app`, (dir, name) => writeTombstone(dir, name, { image, timestamp, removing }));
    expect(adopt(world).found).toMatchObject([
      {
        committed: isRemoved ? null : { image },
        missing: false,
        floor: { removing: removing && !isRemoved },
      },
    ]);
    expect(listPath(world, BASE).includes("app")).toBe(!isRemoved);
  },
);

test.each([
  ["lock", "busy", "locked", /^another server/],
  ["lock", "io", "io", /^\/db: /],
  ["open_for_write", "is_a_link", "is_a_link", /move it away/],
  ["open_for_write", "io", "io", /^(?!.*move it away)/],
] as const)("does not start when %s of the lock file fails with %s", (call, cause, code, detail) => {
  const world = createSimWorld("weak");
  expect(runDiskRequest(failAt(world, `${call} /db/lock`, cause), recoverRequest())).toEqual({
    ok: false,
    code,
    detail: expect.stringMatching(detail),
  });
  expect(world.openHandles()).toBe(0);
});

test.each([
  ...[
    "unlink /db/clean",
    "list /db",
    "open_file /db/time",
    "open_file /db/transfer",
    "list /db/signatures",
    "list /db/indexes",
    "list /db/indexes/..",
  ].map((call) => ["database", call]),
  ...["open_file /db/history/key/x", `open_file ${STATES}/app.state`, `sync ${STATES}`, `list ${BASE}`].map(
    (call) => ["readable", call],
  ),
  ["writable", "rename .*"],
  ["levels", `list ${STATES}`],
  ["leftover", "sync /images"],
  ["removed", "stat_name /images/x"],
])("the %s check fails for as long as `%s` does", (kind, pattern) => {
  const { world } = deployTree();
  for (const stray of ["history/key/x", "signatures/key/x", "signatures/key/\xff/x", "indexes/ab"])
    putPath(world, `/db/${stray}`, "?");
  const check = { kind, ...CONFIGURED, directory: { root: "/images", names: [] }, name: "x" } as StartCheck;
  const codes = [failAt(world, pattern), world].map((each) =>
    runForCode(each, { kind: "check_start", check, tag: "c" }),
  );
  expect(codes).toEqual(["io", "fine"]);
  expect(listPath(world, "/images")).toEqual(["group"]);
});

test("a start after a crash flushes no index directory, of which there can be 256", () => {
  const flushed = pathsCalled(deployTree().world, "sync", (world) => restartAndRecover(world));
  expect(flushed).toContain(STATES);
  expect(flushed.filter((path) => path.startsWith("/db/indexes/"))).toEqual([]);
});
