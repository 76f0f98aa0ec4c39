/**
 * Corrupt or unexpected files in the server's database directory. Each test damages a real file system and then runs
 * startup recovery. Titles start with a case ID from `catalog.ts`.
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
import type { ImageId, VPath } from "../../kernel/ids.ts";
import { encodePromise } from "../../kernel/storage/promise.ts";
import { encodeCbor } from "../../kernel/wire/cbor.ts";
import { decodeState, encodeState } from "../../kernel/wire/state-file.ts";
import {
  PATH,
  placeAt,
  plant,
  realWorld,
  recoverRequest,
  started,
  run,
  seal,
  type Sealed,
  stateOf,
  upload,
  type World,
} from "../storage/world.ts";

const STATE = "signatures/key/group/app.state";
const PROMISE = "signatures/key/group/app.new.state";
const OTHER = "ab".repeat(32) as ImageId;

let world: World;
let sealed: Sealed;
beforeEach(async () => {
  world = await realWorld();
  plant(world, world.roots.source, { file: "1", "sub/other": "2" });
  sealed = seal(world);
  upload(world, { place: placeAt(world), sealed, stage: "s1", mode: "append" });
});
afterEach(() => {
  world.restart();
  world.end();
});

/** Leaves a Unix socket file at `path`. The file is renamed before closing, because Node unlinks the original name. */
function socketAt(path: string): void {
  const server = createServer().listen(`${path}.1`);
  renameSync(`${path}.1`, path);
  server.close();
}

const at = (path: string) => `${world.roots.db}/${path}`;
const start = () => started(world);
/**
 * Runs recovery, and expects that it renames the file out of the way, reports a problem, and leaves the image's tree
 * untouched.
 */
function expectSetAside(path: string): void {
  const trees = world.tree(world.roots.images);
  const { found, problems } = start();
  expect(problems).toEqual([
    expect.stringMatching(
      /^\/key\/group\/app: app\.(new\.)?state (cannot be read as (a state|an upload record)|belongs to .+); kept as \.app/,
    ),
  ]);
  const kept = / kept as (\S+)$/.exec(problems[0] ?? "")?.[1] ?? "";
  const names = readdirSync(at("signatures/key/group"));
  expect(names).toContain(kept);
  expect(names).not.toContain(path.slice(path.lastIndexOf("/") + 1));
  expect(found.filter(({ committed }) => committed !== null).length).toBe(path === STATE ? 0 : 1);
  expect(world.tree(world.roots.images)).toEqual(trees);
}

const whole = () => encodeState(PATH, stateOf(sealed.index.image, 7));
const SHAPES: readonly (readonly [id: string, what: string, bytes: () => Uint8Array])[] = [
  ["BS1", "nothing, as on ext4 after a power cut", () => new Uint8Array()],
  ["BS2", "all but the last byte", () => whole().slice(0, -1)],
  ["BS2", "only the first byte", () => whole().slice(0, 1)],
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
          Buffer.from(whole())
            .toString("hex")
            .replace("82820782", "82821bffffffffffffffff82")
            .replace("81820782", "81821bffffffffffffffff82"),
          "hex",
        ),
      ),
  ],
];
test.each(SHAPES)("%s quarantines a state file that contains %s", (_, __, bytes) => {
  writeFileSync(at(STATE), bytes());
  expectSetAside(STATE);
});

test("BS2 fails to decode a state file that is truncated at any offset", () => {
  const bytes = whole();
  for (let end = 0; end < bytes.length; end++) expect(decodeState(bytes.subarray(0, end)).ok).toBe(false);
});

test.each([0, 8, 20, 60, 90, 120, 150])(
  "BS3 quarantines a state file with a flipped bit in byte %d",
  (byte) => {
    writeFileSync(
      at(STATE),
      whole().map((each, index) => (index === byte ? each ^ 8 : each)),
    );
    expectSetAside(STATE);
  },
);

test("BS3 accepts a state file from 0.6.12, which has no checksum", () => {
  const { image, signatures } = stateOf(sealed.index.image, 7);
  const bare = new Map<string, Uint8Array | [number, [string, Uint8Array]][]>([
    ["image", Uint8Array.from(Buffer.from(image, "hex"))],
    ["signatures", signatures.map((each) => [each.timestamp, ["ssh-ed25519", each.bytes]])],
  ]);
  writeFileSync(at(STATE), encodeCbor(bare));
  const found = start().found.map(({ committed }) => committed && encodeState(PATH, committed));
  expect(found).toEqual([whole()]);
});

type Strange = readonly [id: string, what: string, make: (path: string) => void];
const STRANGE: readonly Strange[] = [
  ["BS10", "a directory", (path) => mkdirSync(path)],
  ["BS10", "a link", (path) => symlinkSync("/etc/hostname", path)],
  ["BS10", "a pipe", (path) => execFileSync("mkfifo", [path])],
  ["BS10", "a socket", socketAt],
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
  ["state file", STATE],
  ["upload record", PROMISE],
])("unexpected file type in place of the %s", (_, path) => {
  test.each(STRANGE)("%s quarantines %s without blocking", (__, ___, make) => {
    rmSync(at(path), { force: true, recursive: true });
    make(at(path));
    const began = performance.now();
    expectSetAside(path);
    expect(performance.now() - began).toBeLessThan(2_000);
  });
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
  expect(start().found).toMatchObject([{ path: "/key/group/app", missing }]);
});

test("BS6 recovers an upload record with or without a state file, and deletes temporary files", () => {
  writeFileSync(at(PROMISE), encodePromise(PATH, stateOf(OTHER, 9), "s9", "replace"));
  writeFileSync(at("signatures/key/group/.tmp.app.state.x"), "x");
  expect(start().found).toMatchObject([
    {
      committed: { image: sealed.index.image },
      promised: { stage: "s9", mode: "replace", state: { image: OTHER } },
    },
  ]);
  expect([...world.tree(world.roots.db).keys()].filter((name) => name.includes(".tmp."))).toEqual([]);
  world.restart();
  rmSync(at(STATE));
  expect(start().found).toMatchObject([{ committed: null, promised: { stage: "s9" } }]);
});

test("BS7 leaves a directory without a state file untouched", () => {
  mkdirSync(`${world.roots.images}/group/theirs/sub`, { recursive: true });
  const { found, problems } = start();
  expect([found.map(({ path }) => path), problems]).toEqual([["/key/group/app"], []]);
  expect([...world.tree(world.roots.images).keys()]).toContain("group/theirs/sub");
});

test("BS8 quarantines an unreadable NAME.floor file and keeps the state file", () => {
  writeFileSync(at("signatures/key/group/app.floor"), "x");
  const { found, problems } = start();
  expect(found).toMatchObject([{ committed: { image: sealed.index.image }, missing: false }]);
  expect(problems).toEqual([expect.stringMatching(/app\.floor cannot be read as a floor; kept as \./)]);
});

test("BS9 reads foo.new.state as the upload record of foo, as 0.6.12 does", () => {
  writeFileSync(
    at("signatures/key/group/foo.new.state"),
    encodeState("/key/group/foo" as VPath, stateOf(OTHER, 9)),
  );
  expect(start().found.map(({ path, promised }) => [path, promised?.state.image])).toContainEqual([
    "/key/group/foo",
    OTHER,
  ]);
});

test("BS11 fails recovery with a lock error while another server uses the database", () => {
  start();
  expect(run(world, recoverRequest("r2"))).toMatchObject({ ok: false, code: "locked" });
});

test("BS14 reports state files with invalid image names and loads the others", () => {
  const folder = at("signatures/key/group");
  writeFileSync(
    Buffer.concat([Buffer.from(`${folder}/`), Buffer.from([0xff]), Buffer.from(".state")]),
    whole(),
  );
  writeFileSync(`${folder}/.state`, whole());
  const { found, problems } = start();
  expect(found.map(({ path }) => path)).toEqual(["/key/group/app" as VPath]);
  expect(problems).toEqual([expect.stringContaining("does not belong to a valid path")]);
});

test.each(["a directory", "a link", "a socket"])(
  "fails startup and names the lock file if it is %s",
  (what) => {
    world.restart();
    rmSync(at("lock"), { force: true });
    if (what === "a directory") mkdirSync(at("lock"));
    else if (what === "a link") symlinkSync("/etc/hostname", at("lock"));
    else socketAt(at("lock"));
    const result = run(world, recoverRequest());
    expect(result).toMatchObject({ ok: false, detail: expect.stringContaining("`lock` in the database") });
  },
);

test("quarantines a socket in place of the transfer counters file, and continues startup", () => {
  rmSync(at("transfer"), { force: true });
  socketAt(at("transfer"));
  expect(start()).toMatchObject({
    transfer: { served: { bytes: 0 } },
    problems: [expect.stringContaining("transfer counters unreadable")],
  });
});
