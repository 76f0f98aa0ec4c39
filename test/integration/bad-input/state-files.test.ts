/**
 * Corrupt or unexpected files in the server's database directory. Each test damages a real file system and then runs
 * startup recovery. Titles start with a case ID from `case-catalog.ts`.
 */
import { execFileSync } from "node:child_process";
import {
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:net";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { encodeUploadRecord } from "../../../kernel/storage/database/state-files.ts";
import { encodeCbor } from "../../../kernel/core/wire/cbor/codec.ts";
import { decodeState, encodeState } from "../../../kernel/core/wire/files/state-file.ts";
import {
  PATH,
  locationAt,
  populateTree,
  createRealWorld,
  recoverRequest,
  runStartup,
  runDiskRequest,
  sealSource,
  type SealedSource,
  signedStateOf,
  runUpload,
  type StorageWorld,
} from "../../unit/kernel/storage/storage-fixtures.ts";

const STATE_FILE = "signatures/key/group/app.state";
const UPLOAD_RECORD = "signatures/key/group/app.new.state";
const OTHER_IMAGE = "ab".repeat(32) as ImageId;

let world: StorageWorld;
let sealed: SealedSource;
beforeEach(async () => {
  world = await createRealWorld();
  populateTree(world, world.roots.source, { file: "1", "sub/other": "2" });
  sealed = sealSource(world);
  runUpload(world, { place: locationAt(world), sealed, stage: "s1", mode: "append" });
});
afterEach(() => {
  world.restart();
  world.end();
});

/** Leaves a Unix socket file at `path`. The file is renamed before closing, because Node unlinks the original name. */
function createSocketFile(path: string): void {
  const server = createServer().listen(`${path}.1`);
  renameSync(`${path}.1`, path);
  server.close();
}

const dbPath = (path: string) => `${world.roots.db}/${path}`;
const recover = () => runStartup(world);
/**
 * Runs recovery, and expects that it renames the file out of the way, reports a problem, and leaves the image's tree
 * untouched.
 */
function expectQuarantined(path: string): void {
  const trees = world.tree(world.roots.images);
  const { found, problems } = recover();
  expect(problems).toEqual([
    expect.stringMatching(
      /^\/key\/group\/app: app\.(new\.)?state (cannot be read as (a state|an upload record)|belongs to .+); kept as \.app/,
    ),
  ]);
  const quarantineName = / kept as (\S+)$/.exec(problems[0] ?? "")?.[1] ?? "";
  const names = readdirSync(dbPath("signatures/key/group"));
  expect(names).toContain(quarantineName);
  expect(names).not.toContain(path.slice(path.lastIndexOf("/") + 1));
  expect(found.filter(({ committed }) => committed !== null).length).toBe(path === STATE_FILE ? 0 : 1);
  expect(world.tree(world.roots.images)).toEqual(trees);
}

const validState = () => encodeState(PATH, signedStateOf(sealed.index.image, 7));
const CORRUPT_STATES: readonly (readonly [id: string, what: string, bytes: () => Uint8Array])[] = [
  ["BS1", "nothing, as on ext4 after a power cut", () => new Uint8Array()],
  ["BS2", "all but the last byte", () => validState().slice(0, -1)],
  ["BS2", "only the first byte", () => validState().slice(0, 1)],
  ["BS4", "a different CBOR structure", () => encodeCbor(["image", "signatures"])],
  [
    "BS4",
    "an empty image ID",
    () =>
      encodeCbor(
        new Map([
          ["image", new Uint8Array()],
          ["signatures", new Uint8Array()],
        ]),
      ),
  ],
  [
    "BS4",
    "no signatures",
    () =>
      encodeCbor(
        new Map<string, Uint8Array | []>([
          ["image", new Uint8Array(32)],
          ["signatures", []],
        ]),
      ),
  ],
  [
    "BS4",
    "a timestamp of 2^64 - 1",
    () =>
      Uint8Array.from(
        Buffer.from(
          Buffer.from(validState())
            .toString("hex")
            .replace("82820782", "82821bffffffffffffffff82")
            .replace("81820782", "81821bffffffffffffffff82"),
          "hex",
        ),
      ),
  ],
];
test.each(CORRUPT_STATES)("%s quarantines a state file that contains %s", (_, __, bytes) => {
  writeFileSync(dbPath(STATE_FILE), bytes());
  expectQuarantined(STATE_FILE);
});

test("BS2 decodeState rejects a state file that is truncated at any offset", () => {
  const bytes = validState();
  for (let end = 0; end < bytes.length; end++) expect(decodeState(bytes.subarray(0, end)).ok).toBe(false);
});

test.each([0, 8, 20, 60, 90, 120, 150])(
  "BS3 quarantines a state file with a flipped bit in byte %d",
  (byte) => {
    writeFileSync(
      dbPath(STATE_FILE),
      validState().map((each, index) => (index === byte ? each ^ 8 : each)),
    );
    expectQuarantined(STATE_FILE);
  },
);

test("BS3 accepts a state file from 0.6.12, which has no checksum", () => {
  const { image, signatures } = signedStateOf(sealed.index.image, 7);
  const legacyState = new Map<string, Uint8Array | [number, [string, Uint8Array]][]>([
    ["image", Uint8Array.from(Buffer.from(image, "hex"))],
    ["signatures", signatures.map((each) => [each.timestamp, ["ssh-ed25519", each.bytes]])],
  ]);
  writeFileSync(dbPath(STATE_FILE), encodeCbor(legacyState));
  const found = recover().found.map(({ committed }) => committed && encodeState(PATH, committed));
  expect(found).toEqual([validState()]);
});

type SpecialFile = readonly [id: string, what: string, make: (path: string) => void];
const SPECIAL_FILES: readonly SpecialFile[] = [
  ["BS10", "a directory", (path) => mkdirSync(path)],
  ["BS10", "a link", (path) => symlinkSync("/etc/hostname", path)],
  ["BS10", "a pipe", (path) => execFileSync("mkfifo", [path])],
  ["BS10", "a socket", createSocketFile],
  [
    "BS10",
    "a 1 GiB file",
    (path) => {
      writeFileSync(path, "");
      truncateSync(path, 1024 ** 3);
    },
  ],
];
describe.each([
  ["state file", STATE_FILE],
  ["upload record", UPLOAD_RECORD],
])("unexpected file type in place of the %s", (_, path) => {
  test.each(SPECIAL_FILES)(
    "%s startup does not block on %s in place of a database file, and quarantines it",
    (__, ___, make) => {
      rmSync(dbPath(path), { force: true, recursive: true });
      make(dbPath(path));
      expectQuarantined(path);
    },
  );
});

test.each<readonly [what: string, change: (image: string) => void, missing: boolean]>([
  ["does not exist", (image) => rmSync(image, { recursive: true }), true],
  [
    "is a file",
    (image) => {
      rmSync(image, { recursive: true });
      writeFileSync(image, "x");
    },
    true,
  ],
  [
    "is a link",
    (image) => {
      rmSync(image, { recursive: true });
      symlinkSync("/etc", image);
    },
    true,
  ],
])("BS5 reports an image as missing if its tree %s", (_, change, missing) => {
  change(`${world.roots.images}/group/app`);
  expect(recover().found).toMatchObject([{ path: "/key/group/app", missing }]);
});

test("BS6 startup recovers a pending upload whether or not its path has a state file, and deletes temporary files", () => {
  writeFileSync(
    dbPath(UPLOAD_RECORD),
    encodeUploadRecord(PATH, signedStateOf(OTHER_IMAGE, 9), "s9", "replace"),
  );
  writeFileSync(dbPath("signatures/key/group/.tmp.app.state.x"), "x");
  expect(recover().found).toMatchObject([
    {
      committed: { image: sealed.index.image },
      promised: { stage: "s9", mode: "replace", state: { image: OTHER_IMAGE } },
    },
  ]);
  expect([...world.tree(world.roots.db).keys()].filter((name) => name.includes(".tmp."))).toEqual([]);
  world.restart();
  rmSync(dbPath(STATE_FILE));
  expect(recover().found).toMatchObject([{ committed: null, promised: { stage: "s9" } }]);
});

test("BS7 startup leaves a directory in the image root untouched when it has no state file", () => {
  mkdirSync(`${world.roots.images}/group/theirs/sub`, { recursive: true });
  const { found, problems } = recover();
  expect([found.map(({ path }) => path), problems]).toEqual([["/key/group/app"], []]);
  expect([...world.tree(world.roots.images).keys()]).toContain("group/theirs/sub");
});

test("BS8 quarantines an unreadable NAME.floor file and keeps the state file", () => {
  writeFileSync(dbPath("signatures/key/group/app.floor"), "x");
  const { found, problems } = recover();
  expect(found).toMatchObject([{ committed: { image: sealed.index.image }, missing: false }]);
  expect(problems).toEqual([expect.stringMatching(/app\.floor cannot be read as a floor; kept as \./)]);
});

test("BS9 startup reads foo.new.state as the upload record of the image foo, as 0.6.12 does", () => {
  writeFileSync(
    dbPath("signatures/key/group/foo.new.state"),
    encodeState("/key/group/foo" as VPath, signedStateOf(OTHER_IMAGE, 9)),
  );
  expect(recover().found.map(({ path, promised }) => [path, promised?.state.image])).toContainEqual([
    "/key/group/foo",
    OTHER_IMAGE,
  ]);
});

test("BS11 fails recovery with a lock error while another server uses the database", () => {
  recover();
  expect(runDiskRequest(world, recoverRequest("r2"))).toMatchObject({ ok: false, code: "locked" });
});

test("BS14 startup reports state files whose names are not valid image names, and loads the other state files", () => {
  const directory = dbPath("signatures/key/group");
  writeFileSync(
    Buffer.concat([Buffer.from(`${directory}/`), Buffer.from([0xff]), Buffer.from(".state")]),
    validState(),
  );
  writeFileSync(`${directory}/.state`, validState());
  const { found, problems } = recover();
  expect(found.map(({ path }) => path)).toEqual(["/key/group/app" as VPath]);
  expect(problems).toEqual([expect.stringContaining("does not belong to a valid path")]);
});

test.each(["a directory", "a link", "a socket"])(
  "startup fails with an error that names the database lock file when that file is %s",
  (what) => {
    world.restart();
    rmSync(dbPath("lock"), { force: true });
    if (what === "a directory") mkdirSync(dbPath("lock"));
    else if (what === "a link") symlinkSync("/etc/hostname", dbPath("lock"));
    else createSocketFile(dbPath("lock"));
    const result = runDiskRequest(world, recoverRequest());
    expect(result).toMatchObject({ ok: false, detail: expect.stringContaining("`lock` in the database") });
  },
);

test("quarantines a socket in place of the transfer counters file, and continues startup", () => {
  rmSync(dbPath("transfer"), { force: true });
  createSocketFile(dbPath("transfer"));
  expect(recover()).toMatchObject({
    transfer: { served: { bytes: 0 } },
    problems: [expect.stringContaining("transfer counters unreadable")],
  });
});
