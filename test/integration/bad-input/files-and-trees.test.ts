/**
 * Bad input in the file system: upload sources, key files, `peers.txt`, and unexpected entries in the image directory.
 * Titles start with a case ID from `case-catalog.ts`.
 */
import { execFileSync } from "node:child_process";
import {
  appendFileSync,
  chmodSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { afterEach, beforeEach, expect, test } from "vitest";
import { PEER_ENTRIES_MAX, parsePeers } from "../../../adapters/daemon/config/peers-file.ts";
import { parsePublicKeys } from "../../../adapters/crypto/ssh-keys/public-keys.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { directoryConfig } from "../../../kernel/boundary/config.ts";
import {
  createPeerList,
  dueNames,
  recordResolution,
  takePeerListUpdate,
  setPeerNames,
} from "../../../kernel/gossip/peer-list.ts";
import { authorisedKeysFor } from "../../../kernel/server/cluster/auth/authorised-keys.ts";
import { stageName } from "../../../kernel/storage/io/on-disk-names.ts";
import type { Address, ImageId, MonoMs, UnixMs } from "../../../kernel/core/model/ids.ts";
import { DEPTH_MAX } from "../../../kernel/core/index/limits.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import {
  resultCodeOf,
  mustRun,
  PATH,
  locationAt,
  populateTree,
  createRealWorld,
  runStartup,
  runDiskRequest,
  sealSource,
  runUpload,
  type StorageWorld,
} from "../../unit/kernel/storage/storage-fixtures.ts";

let world: StorageWorld;
beforeEach(async () => {
  world = await createRealWorld();
});
afterEach(() => {
  world.restart();
  world.end();
});
const source = (path: string) => `${world.roots.source}/${path}`;
const walk = () => mustRun(world, "tree", { kind: "walk", root: world.roots.source });

test("BL2 scanning the upload source skips and reports a FIFO", () => {
  populateTree(world, world.roots.source, { file: "1" });
  execFileSync("mkfifo", [source("pipe")]);
  const { tree, skipped } = walk();
  expect([tree.entryCount, skipped]).toEqual([2, ["/pipe"]]);
});

test("BL2 scanning the upload source accepts file names that contain a newline or invalid UTF-8", () => {
  populateTree(world, world.roots.source, { "a\nb": "1", "\u00ff": "2" });
  expect(walk()).toMatchObject({ tree: { entryCount: 3 }, skipped: [] });
});

test.each([
  ["grows", () => appendFileSync(source("file"), "x")],
  ["shrinks", () => writeFileSync(source("file"), "")],
  [
    "becomes a symlink",
    () => {
      rmSync(source("file"));
      symlinkSync("other", source("file"));
    },
  ],
])("BL2 fails the upload if a source file %s between the directory walk and hashing", (_, change) => {
  populateTree(world, world.roots.source, { file: "12345", other: "1" });
  const { tree } = walk();
  change();
  const digests = runDiskRequest(world, {
    kind: "digest_files",
    root: world.roots.source,
    tree,
    from: 0,
    to: tree.entryCount,
  });
  expect(["source_changed", "is_a_link"]).toContain(resultCodeOf(digests));
});

test("BL2 rejects an upload source that is missing or is not a directory", () => {
  writeFileSync(source("file"), "");
  expect(resultCodeOf(runDiskRequest(world, { kind: "walk", root: source("file") as RootName }))).toBe(
    "not_a_directory",
  );
  expect(resultCodeOf(runDiskRequest(world, { kind: "walk", root: source("none") as RootName }))).toBe(
    "missing",
  );
});

test("BL2 rejects a file that is too large for an index before reading it, and reports its path", () => {
  populateTree(world, world.roots.source, { small: "1", sparse: "" });
  truncateSync(source("sparse"), 15 * 2 ** 40);
  const result = runDiskRequest(world, { kind: "walk", root: world.roots.source });
  expect(result).toMatchObject({ code: "index_too_large", detail: expect.stringMatching(/^\/sparse /) });
});

const KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAOhB7/zzhC+HXDdGOdLwJln5NYwm6UNXx3chmQSVTG4";
test("BK6 a public key is loaded only once when it appears twice in one key file or in two key files", () => {
  const { keys } = parsePublicKeys("k", Buffer.from(`${KEY} one\n${KEY} two\n`));
  expect(keys).toHaveLength(1);
  const [key = "" as PublicKey] = keys;
  const directory = directoryConfig({
    key: "site",
    root: "/srv" as RootName,
    appendOnly: false,
    numLevels: 1,
    uploadKeys: ["a", "b"],
    autoClean: false,
    keepListFile: null,
    keepMin: 2,
    keepMax: 100,
    keepRecentMs: 1,
  });
  const named = new Map([
    ["a", [key]],
    ["b", [key]],
  ]);
  const ending = [{ key, until: 9e12, name: null, uploads: true }];
  const version = { timestamp: 1, image: "00" as ImageId, signatures: [] };
  const arrival = { sender: { kind: "peer", address: "a:1" as Address, listing: "" }, version } as const;
  const now = { mono: 0 as MonoMs, wall: 1 as UnixMs };
  expect(authorisedKeysFor({ master: [key], named, ending }, directory, arrival, now)).toEqual([key]);
});

test("BP4 treats two host names that resolve to the same address as one peer", () => {
  const list = createPeerList();
  const names = ["one", "two"].map((text) => ({ text, name: `${text}:1` }));
  setPeerNames(list, names, 0 as MonoMs);
  dueNames(list, 0 as MonoMs);
  for (const text of ["one", "two"]) recordResolution(list, text, ["10.0.0.1:1" as Address], 0 as MonoMs);
  expect(takePeerListUpdate(list, 0 as MonoMs)?.peers).toEqual([{ address: "10.0.0.1:1", name: "one" }]);
});

test("BP6 truncates a peers.txt of 100,000 lines to the limit, with a single warning", () => {
  const text = Array.from({ length: 100_000 }, (_, at) => `node-${at}`).join("\n");
  const { peers, warnings } = parsePeers("peers.txt", text);
  expect([peers.length, warnings.length]).toEqual([PEER_ENTRIES_MAX, 1]);
});

test("BP6 skips every line of a binary peers.txt with a warning", () => {
  const { peers, warnings } = parsePeers(
    "peers.txt",
    Buffer.from([0, 1, 2, 0xff, 0x0a, 0x80, 0x0a]).toString(),
  );
  expect([peers, warnings.length]).toEqual([[], 2]);
});

const app = () => `${world.roots.images}/group/app`;
const outside = () => `${world.roots.db}-outside`;
/** Creates a directory outside the image root, which no upload may modify. */
function makeOutside(): void {
  mkdirSync(outside());
  writeFileSync(`${outside()}/file`, "theirs");
}
const expectOutsideUntouched = () => {
  expect(readdirSync(outside())).toEqual(["file"]);
  expect(readFileSync(`${outside()}/file`, "utf8")).toBe("theirs");
};

test("BF3 an upload replaces a symlink at the image's path without touching the symlink's target", () => {
  makeOutside();
  populateTree(world, world.roots.source, { file: "1" });
  runUpload(world, { place: locationAt(world), sealed: sealSource(world), stage: "s1", mode: "append" });
  rmSync(app(), { recursive: true });
  symlinkSync(outside(), app());
  populateTree(world, world.roots.source, { file: "2" });
  runUpload(world, { place: locationAt(world), sealed: sealSource(world), stage: "s2", mode: "replace" });
  expect([lstatSync(app()).isDirectory(), readFileSync(`${app()}/file`, "utf8")]).toEqual([true, "2"]);
  expectOutsideUntouched();
});

test.each<readonly [what: string, make: (stage: string) => void]>([
  ["a symlink", (stage) => symlinkSync(outside(), stage)],
  ["a file", (stage) => writeFileSync(stage, "theirs")],
  [
    "a directory that contains a symlink",
    (stage) => {
      mkdirSync(stage);
      symlinkSync(`${outside()}/file`, `${stage}/file`);
    },
  ],
])(
  "BF8 an upload never writes outside the image root when it finds %s at the path of its stage",
  (_, make) => {
    makeOutside();
    populateTree(world, world.roots.source, { file: "1" });
    const sealed = sealSource(world);
    mkdirSync(`${world.roots.images}/group`);
    make(`${world.roots.images}/group/${stageName("app", "s1")}`);
    try {
      runUpload(world, { place: locationAt(world), sealed, stage: "s1", mode: "append" });
      expect(readFileSync(`${app()}/file`, "utf8")).toBe("1");
    } catch (error) {
      expect(String(error)).toMatch(/not_a_directory|exists|is_a_link/);
    }
    expectOutsideUntouched();
  },
);

test("BF9 startup removes a leftover stage whose directories are nested to the maximum depth", () => {
  mkdirSync(`${world.roots.images}/group/.tmp.app.s1${"/d".repeat(DEPTH_MAX)}`, { recursive: true });
  populateTree(world, world.roots.source, { file: "1" });
  runUpload(world, { place: locationAt(world), sealed: sealSource(world), stage: "s2", mode: "append" });
  world.restart();
  const { problems } = runStartup(world);
  expect(problems).toEqual([]);
  expect(readdirSync(`${world.roots.images}/group`)).toEqual(["app"]);
});

const LARGE_CONTENT = "block ".repeat(20_000); // Spans several blocks.

/**
 * Uploads an image, applies `change` to one of its files, and uploads a second image that contains the same file.
 * Returns true if the file was reused through a hard link.
 */
function isHardLinkedAfter(change: (file: string) => void, uploadWorld: StorageWorld = world): boolean {
  populateTree(world, world.roots.source, { big: LARGE_CONTENT });
  const first = sealSource(world);
  runUpload(world, { place: locationAt(world), sealed: first, stage: "s1", mode: "append" });
  const file = `${app()}/big`;
  change(file);
  populateTree(world, world.roots.source, { big: LARGE_CONTENT, more: "m" });
  const sources = [{ path: PATH, image: first.index.image }];
  runUpload(uploadWorld, {
    place: locationAt(world),
    sealed: sealSource(world),
    stage: "s2",
    mode: "replace",
    sources,
  });
  expect(readFileSync(file, "utf8")).toBe(LARGE_CONTENT);
  expect(statSync(file).mode & 0o7777).toBe(0o644);
  return statSync(file).nlink > 1;
}

test("BF5 a file that is unchanged on disk is hard-linked from the old image into the new one", () => {
  expect(isHardLinkedAfter(() => {})).toBe(true);
});

test.each<readonly [what: string, change: (file: string) => void]>([
  ["that is world-writable", (file) => chmodSync(file, 0o666)],
  ["that is setuid", (file) => chmodSync(file, 0o4644)],
  ["whose size has changed", (file) => truncateSync(file, 1)],
  ["whose content has changed", (file) => writeFileSync(file, LARGE_CONTENT.replace("block", "stock"))],
  [
    "with holes",
    (file) => {
      truncateSync(file, 0);
      truncateSync(file, LARGE_CONTENT.length);
    },
  ],
  [
    "that has become a symlink",
    (file) => {
      renameSync(file, `${world.roots.source}/away`);
      symlinkSync(`${world.roots.source}/away`, file);
    },
  ],
])("BF5 does not hard-link a file %s into the next image, and writes a correct copy instead", (_, change) => {
  expect(isHardLinkedAfter(change)).toBe(false);
});

test("BF6 a file of the old image is not hard-linked into the new one if it grows and shrinks during verification", () => {
  let file = "";
  let digests = 0;
  const racingWorld: StorageWorld = {
    ...world,
    fs: {
      perform(call) {
        const value = world.fs.perform(call);
        if (call.call !== "digest_blocks" || call.length !== LARGE_CONTENT.length || ++digests > 3)
          return value;
        appendFileSync(file, "x");
        truncateSync(file, LARGE_CONTENT.length);
        return value;
      },
    },
  };
  expect(isHardLinkedAfter((path) => void (file = path), racingWorld)).toBe(false);
  expect(digests).toBeGreaterThan(0);
});

test("BF14 an uploaded image gets the file modes from its index even when its parent directory is setgid", () => {
  populateTree(world, world.roots.source, { "in/file": "1", run: { run: "2" } });
  mkdirSync(`${world.roots.images}/group`);
  chmodSync(`${world.roots.images}/group`, 0o2775);
  runUpload(world, { place: locationAt(world), sealed: sealSource(world), stage: "s1", mode: "append" });
  const modes = ["", "/in", "/in/file", "/run"].map((path) => statSync(`${app()}${path}`).mode & 0o7777);
  expect(modes.map((mode) => mode.toString(8))).toEqual(["755", "755", "644", "755"]);
});
