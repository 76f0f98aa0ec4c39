/**
 * Tests `commitChanges`, which uploads the changes of a mount although the client has only the changed bytes.
 *
 * The tests need no FUSE: most of them build the draft by hand and make the same change in a plain copy of the tree.
 */
import { randomBytes } from "node:crypto";
import {
  appendFileSync,
  chmodSync,
  closeSync,
  cpSync,
  mkdirSync,
  openSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { readImage } from "../../../../adapters/client/read/read-image.ts";
import { NO_TRUST } from "../../../../adapters/client/trust/trusted-keys.ts";
import { stubReporter } from "../../../unit/adapters/cli/output/report-fixtures.ts";
import { digestTree } from "../../../../adapters/demo/tree-digest.ts";
import { ErrnoError } from "../../../../adapters/process/libc.ts";
import { findPrivateKeys } from "../../../../adapters/crypto/ssh-keys/private-keys.ts";
import { commitChanges, type CommitOutcome } from "../../../../adapters/cli/mount/commit/commit.ts";
import type { Draft, DraftEntry } from "../../../../adapters/mount/commit/draft.ts";
import { type MountFileSystem, ROOT_INO } from "../../../../adapters/mount/file-system-interface.ts";
import { openVersion } from "../../../../adapters/client/blocks/open-version.ts";
import { openUploadLog } from "../../../../adapters/mount/commit/upload-log.ts";
import { readDraft } from "../../../../adapters/mount/tree/journal/read-draft.ts";
import { createOverlayTree } from "../../../../adapters/mount/tree/overlay-tree.ts";
import type { VersionReader } from "../../../../adapters/client/blocks/version-reader.ts";
import { FEATURES } from "../../../../kernel/core/features/feature.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import { entryOf, locateBlock, pathOf } from "../../../../kernel/core/index/accessors.ts";
import type { UploaderReport } from "../../../../kernel/boundary/upload-events.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import { withSignatureTimes } from "../../../unit/adapters/client/blocks/in-memory-version.ts";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { ClusterAccess } from "../../../../adapters/client/connection/cluster-access.ts";

const SERVERS = [1, 2, 3];
const PATH = "/site/current" as VPath;
const LARGE_BYTES = 3_000_000;
let rig: ClusterRig;
let commits = 0;

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.191");
  await rig.startAll(3);
});
afterAll(() => rig.close());

const current = (server: number): string => `${rig.rootOf(server)}/current`;

/** Uploads a fresh directory and waits until every server has it. */
async function upload(edit: (source: string) => void = () => {}): Promise<void> {
  const source = rig.path(`source${commits++}`);
  mkdirSync(`${source}/guides/inner`, { recursive: true });
  writeFileSync(`${source}/large`, randomBytes(LARGE_BYTES));
  writeFileSync(`${source}/guides/small`, "small");
  writeFileSync(`${source}/guides/inner/moved`, randomBytes(100_000));
  edit(source);
  await replaceWith(source);
}

async function replaceWith(source: string): Promise<void> {
  const sent = await rig.sync("--replace", `${source}:${PATH}`, rig.addressOf(1));
  if (sent.status !== 0) throw new Error(sent.stderr);
  await waitForTreeOnAllServers(source);
}

async function waitForTreeOnAllServers(wanted: string): Promise<void> {
  const { digest } = digestTree(wanted);
  await until("all servers have it", () =>
    SERVERS.every((server) => {
      try {
        return digestTree(current(server)).digest === digest;
      } catch {
        return false; // The tree is being replaced.
      }
    }),
  );
}

const firstServer = () => ({
  access: new ClusterAccess(rig.port),
  features: FEATURES,
  entryPoints: [`${rig.addressOf(1)}:${rig.port}`],
  deadlineMs: 30_000,
});

type FakeMount = {
  readonly version: VersionReader;
  /** Directory with the expected result. Tests make each change both here and in the draft. */
  readonly expectedTree: string;
  readonly changes: string;
  readonly entries: Map<string, DraftEntry>;
  /** Numbers of the blocks that were read from the base version. */
  readonly blocks: number[];
};

/** Simulates a fresh mount of the servers' current version. */
async function mount(): Promise<FakeMount> {
  const reading = await readImage(PATH, { kind: "index" }, firstServer(), NO_TRUST);
  if (!reading.ok) throw new Error(reading.code);
  const { index, provenance } = reading;
  const name = rig.path(`mount${commits++}`);
  const [pinned, expectedTree, changes] = ["pinned", "seen", "changes"].map((each) => `${name}/${each}`) as [
    string,
    string,
    string,
  ];
  for (const each of [pinned, expectedTree])
    cpSync(current(1), each, { recursive: true, verbatimSymlinks: true });
  mkdirSync(`${changes}/data`, { recursive: true });
  const blocks: number[] = [];
  const version: VersionReader = {
    index,
    text: new Uint8Array(),
    times: null,
    provenance,
    async read(first, count) {
      return Array.from({ length: count }, (_, at) => {
        blocks.push(first + at);
        const { entry, offset, length } = locateBlock(index, first + at);
        return readFileSync(`${pinned}${pathOf(index, entry)}`).subarray(offset, offset + length);
      });
    },
    close: () => undefined,
  };
  const entries = new Map<string, DraftEntry>();
  for (let at = 0; at < index.entryCount; at++) {
    const entry = entryOf(index, at);
    const base = { entry: at, size: entry.kind === "file" ? entry.size : 0 };
    entries.set(entry.path, entry.kind === "file" ? { ...entry, base, local: null } : entry);
  }
  return { version, expectedTree, changes, entries, blocks };
}

type DraftFile = Extract<DraftEntry, { kind: "file" }>;

function fileAt({ entries }: FakeMount, path: string): DraftFile {
  const entry = entries.get(path);
  if (entry?.kind !== "file") throw new Error(`${path} is no file`);
  return entry;
}

/**
 * Writes bytes to a file in both the draft and the expected tree. They replace any earlier local bytes in the draft.
 */
function write(mounted: FakeMount, path: string, from: number, bytes: Buffer): void {
  const { changes, entries, expectedTree } = mounted;
  const existing = entries.get(path);
  if (existing === undefined) writeFileSync(`${expectedTree}${path}`, "");
  const before: DraftFile =
    existing?.kind === "file"
      ? existing
      : { kind: "file", path: path as ByteString, executable: false, size: 0, base: null, local: null };
  const file = `${changes}/data/${readdirSync(`${changes}/data`).length}`;
  for (const [name, flags] of [
    [file, "w"],
    [`${expectedTree}${path}`, "r+"],
  ] as const) {
    const fd = openSync(name, flags);
    writeSync(fd, bytes, 0, bytes.length, from);
    closeSync(fd);
  }
  const to = from + bytes.length;
  entries.set(path, { ...before, size: Math.max(before.size, to), local: { file, pieces: [{ from, to }] } });
}

/** Builds the draft with its entries in index order: a directory, its files and links, then its subdirectories. */
function draftOf({ entries }: FakeMount): Draft {
  const keyOf = ({ kind, path }: DraftEntry): string => {
    const end = path.lastIndexOf("/");
    const [directory, name] = kind === "directory" ? [path, ""] : [path.slice(0, end), path.slice(end + 1)];
    return `${directory === "/" ? "" : directory.replaceAll("/", "\0")}\0\0${name}`;
  };
  const sorted = [...entries.values()].toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1));
  return { entries: sorted, isChanged: true, privateModes: new Map() };
}

type CommitTestResult = {
  readonly end: CommitOutcome;
  readonly reports: readonly UploaderReport[];
  readonly messages: readonly string[];
};

const commit = (mounted: FakeMount, redo = 0): Promise<CommitTestResult> =>
  commitDraft(mounted, draftOf(mounted), redo);

async function commitDraft(
  { version, changes }: Pick<FakeMount, "version" | "changes">,
  draft: Draft,
  redo = 0,
  names = readdirSync(changes),
): Promise<CommitTestResult> {
  const { keys } = findPrivateKeys({ files: [rig.keyFile], variables: [] }, {});
  const reports: UploaderReport[] = [];
  const messages: string[] = [];
  const reporter = stubReporter({
    report: (report) => void reports.push(report),
    error: (code, message) => void messages.push(`${code}: ${message}`),
    note: (line) => void messages.push(line),
  });
  const host = `${rig.addressOf(2)}:${rig.port}`;
  const options = {
    access: new ClusterAccess(rig.port),
    diskThreads: 1,
    cache: false,
    features: FEATURES,
    clusters: [{ name: host, entryPoints: [host] }],
    cluster: null,
    identityFiles: [rig.keyFile],
    identityVariables: [],
    earlyMs: 30_000,
    earlyShare: 750,
    earlyHosts: 3,
    deadlineMs: 60_000,
    confirm: null,
    progressMs: null,
    json: false,
    path: PATH,
    trustedKeys: null,
    redo,
    allowEmpty: false,
  };
  const uploadLog = openUploadLog(`${changes}-sent`);
  const source = {
    directory: "./dir",
    keptMessage: 'your changes are kept in "./dir"',
    version,
    changes,
    draft,
    uploadLog,
    cacheBytes: 0,
  };
  const end = await commitChanges(options, source, reporter, keys);
  expect(readdirSync(changes), "nothing is left over").toEqual(names);
  return { end, reports, messages };
}

/** Returns the total number of bytes that the client uploaded. */
function sentBytes(reports: readonly UploaderReport[]): number {
  return reports.reduce((sum, report) => (report.type === "finished" ? sum + report.bytes : sum), 0);
}

test("committing a one-byte append to a large mounted file downloads one block and uploads little data", async () => {
  await upload();
  const mounted = await mount();
  write(mounted, "/large", LARGE_BYTES, Buffer.from("x"));
  const { end, reports, messages } = await commit(mounted);
  expect(end, messages.join("\n")).toMatchObject({ kind: "made", status: 0 });
  await waitForTreeOnAllServers(mounted.expectedTree);
  expect(mounted.blocks).toHaveLength(1);
  expect(sentBytes(reports)).toBeLessThan(3 * 32_768);
});

test("after a mount commits written, truncated, extended and renamed files, the servers have the same tree as the mount", async () => {
  await upload();
  const mounted = await mount();
  const { expectedTree, entries } = mounted;
  write(mounted, "/large", 1_000_000, randomBytes(200_000));
  write(mounted, "/new", 70_000, randomBytes(40_000)); // The file starts with a hole.
  write(mounted, "/guides/whole", 0, randomBytes(100_000));
  const moved = fileAt(mounted, "/guides/inner/moved");
  entries.delete("/guides/inner/moved");
  entries.set("/shorter", { ...moved, path: "/shorter" as ByteString, size: 50_000, executable: true });
  renameSync(`${expectedTree}/guides/inner/moved`, `${expectedTree}/shorter`);
  truncateSync(`${expectedTree}/shorter`, 50_000);
  chmodSync(`${expectedTree}/shorter`, 0o755);
  const small = fileAt(mounted, "/guides/small");
  // This file was truncated to three bytes and then extended.
  entries.set("/guides/small", { ...small, size: 200_000, base: { entry: small.base?.entry ?? 0, size: 3 } });
  truncateSync(`${expectedTree}/guides/small`, 3);
  truncateSync(`${expectedTree}/guides/small`, 200_000);
  entries.set("/link", { kind: "link", path: "/link" as ByteString, target: "large" as ByteString });
  symlinkSync("large", `${expectedTree}/link`);
  entries.set("/empty", { kind: "directory", path: "/empty" as ByteString });
  mkdirSync(`${expectedTree}/empty`);
  const { end, reports, messages } = await commit(mounted);
  expect(end, messages.join("\n")).toMatchObject({ kind: "made", status: 0 });
  await waitForTreeOnAllServers(expectedTree);
  expect(sentBytes(reports)).toBeLessThan(3 * 600_000);
  // Repeat the commit as if its response had been lost. The servers already have these changes.
  expect(await commit(mounted)).toMatchObject({ end: { kind: "made" } });
  await waitForTreeOnAllServers(expectedTree);
});

test("a mount commit keeps its local changes when another client has deployed a newer version, and --redo reapplies them", async () => {
  await upload();
  const mounted = await mount();
  write(mounted, "/large", 5, Buffer.from("changed"));
  // This mount renames a file that the other upload removes, so no server has its blocks any more.
  const moved = fileAt(mounted, "/guides/inner/moved");
  mounted.entries.delete("/guides/inner/moved");
  mounted.entries.set("/mine", { ...moved, path: "/mine" as ByteString });
  renameSync(`${mounted.expectedTree}/guides/inner/moved`, `${mounted.expectedTree}/mine`);
  const theirs = rig.path(`theirs${commits++}`);
  cpSync(current(1), theirs, { recursive: true });
  rmSync(`${theirs}/guides/inner/moved`);
  appendFileSync(`${theirs}/guides/small`, " and more");
  writeFileSync(`${theirs}/yours`, "yours");
  await replaceWith(theirs);
  const first = await commit(mounted);
  expect(first.end).toEqual({ kind: "failed", status: 75 });
  expect(first.messages.join("\n")).toMatch(/^superseded: .* your changes are kept in "?\.\/dir/m);
  await waitForTreeOnAllServers(theirs);
  const second = await commit(mounted, 3);
  expect(second.end, second.messages.join("\n")).toMatchObject({ kind: "made", status: 0 });
  writeFileSync(`${mounted.expectedTree}/guides/small`, "small and more");
  writeFileSync(`${mounted.expectedTree}/yours`, "yours");
  await waitForTreeOnAllServers(mounted.expectedTree);
});

test("merges concurrent commits from two mounts that changed different files", async () => {
  await upload();
  const [one, other] = [await mount(), await mount()];
  write(one, "/large", 5, Buffer.from("changed"));
  write(other, "/guides/small", 0, Buffer.from("SMALL"));
  const both = await Promise.all([one, other].map((each) => commit(each, 5)));
  expect(both, JSON.stringify(both)).toMatchObject([{ end: { kind: "made" } }, { end: { kind: "made" } }]);
  writeFileSync(`${one.expectedTree}/guides/small`, "SMALL");
  await waitForTreeOnAllServers(one.expectedTree);
});

test("a mount commit reports a conflict and uploads nothing when another upload changed the same file", async () => {
  await upload();
  const mounted = await mount();
  write(mounted, "/guides/small", 0, Buffer.from("mine"));
  const theirs = rig.path(`theirs${commits++}`);
  cpSync(current(1), theirs, { recursive: true });
  writeFileSync(`${theirs}/guides/small`, "theirs");
  await replaceWith(theirs);
  const { end, messages } = await commit(mounted, 3);
  expect(end).toEqual({ kind: "failed", status: 65 });
  expect(messages.at(-1)).toMatch(/^conflict: .*"?\/guides\/small"?; your changes are kept in/);
  await waitForTreeOnAllServers(theirs);
});

test("a mount commit uploads nothing when a file was rewritten with identical content", async () => {
  await upload();
  const mounted = await mount();
  write(mounted, "/guides/small", 0, Buffer.from("small"));
  const { end, reports } = await commit(mounted);
  expect(end).toEqual({ kind: "unchanged", status: 0 });
  expect(reports).toEqual([]);
});

test("a mount commit keeps its local changes when no server still has the original content of a partly modified file", async () => {
  await upload();
  const mounted = await mount();
  write(mounted, "/large", 5, Buffer.from("changed"));
  const read = (): never => {
    throw new ErrnoError("ESTALE");
  };
  const { end, messages } = await commit({ ...mounted, version: { ...mounted.version, read } });
  expect(end).toEqual({ kind: "failed", status: 75 });
  expect(messages).toEqual([expect.stringMatching(/^gone: .*your changes are kept in/)]);
});

test("a mount commit keeps its local changes and uploads nothing when the local disk is full", async () => {
  await upload();
  const mounted = await mount();
  write(mounted, "/large", 5, Buffer.from("changed"));
  symlinkSync("/dev/full", `${mounted.changes}/completed`);
  const { messages, end } = await commitDraft(mounted, draftOf(mounted), 0, ["data"]);
  expect(end).toEqual({ kind: "failed", status: 74 });
  expect(messages).toEqual([expect.stringMatching(/^local_disk: .*ENOSPC.*your changes are kept in/)]);
});

/** Recursively copies the contents of a mounted tree to the directory `to`. */
async function copyOut(from: MountFileSystem, ino: number, to: string): Promise<void> {
  mkdirSync(to, { recursive: true });
  for (const { name, attributes } of from.list(ino)) {
    const path = `${to}/${name}`;
    if (attributes.kind === "directory") await copyOut(from, attributes.ino, path);
    else if (attributes.kind === "link") symlinkSync(from.targetOf(attributes.ino), path);
    else {
      const bytes = Buffer.concat(await from.read(attributes.ino, 0, attributes.size));
      writeFileSync(path, bytes, { mode: (attributes.mode & 0o100) !== 0 ? 0o755 : 0o644 });
    }
  }
}

test("`get` returns exactly the mounted tree after its changes are committed", async () => {
  await upload();
  const open = async (): Promise<VersionReader> => {
    const opened = await openVersion(PATH, firstServer(), NO_TRUST);
    if (!opened.ok) throw new Error(opened.code);
    return opened.value;
  };
  const version = await open();
  const changes = rig.path("tree-changes");
  const tree = createOverlayTree({ ...withSignatureTimes(version), changes });
  const edit = tree.changes;
  if (edit === null) throw new Error("the tree is read-only");
  const toByteString = (text: string): ByteString => text as ByteString;
  const inRoot = (name: string) => ({ directory: ROOT_INO, name: toByteString(name) });
  const large = tree.find(ROOT_INO, toByteString("large")).ino;
  edit.write(large, LARGE_BYTES, randomBytes(10));
  edit.write(large, 100_000, randomBytes(90_000));
  const directoryIno = tree.find(ROOT_INO, toByteString("guides")).ino;
  const inner = tree.find(directoryIno, toByteString("inner")).ino;
  edit.rename({ directory: inner, name: toByteString("moved") }, inRoot("here"), "replace");
  edit.write(tree.find(ROOT_INO, toByteString("here")).ino, 50, Buffer.from("renamed, then changed"));
  edit.setMode(tree.find(ROOT_INO, toByteString("here")).ino, 0o755);
  edit.removeDirectory(directoryIno, toByteString("inner"));
  const created = edit.createFile(
    edit.createDirectory(ROOT_INO, toByteString("made"), 0o755).ino,
    toByteString("new"),
    0o644,
  );
  edit.write(created.ino, 40_000, randomBytes(1_000));
  edit.addName(created.ino, ROOT_INO, toByteString("linked"));
  edit.resize(tree.find(directoryIno, toByteString("small")).ino, 2);
  const expectedTree = rig.path("tree-seen");
  await copyOut(tree, ROOT_INO, expectedTree);
  const { end, messages } = await commitDraft({ version, changes }, readDraft(version.index, changes));
  expect(end, messages.join("\n")).toMatchObject({ kind: "made" });
  const got = rig.path("tree-got");
  const ended = await rig.client(["get", "-d", PATH, "-o", got, rig.addressOf(3)]);
  expect(ended.status, ended.stderr).toBe(0);
  expect(digestTree(got)).toEqual(digestTree(expectedTree));
  const settled = await open();
  tree.settle(withSignatureTimes(settled), settled.index);
  expect(tree.isChanged).toBe(false);
  await copyOut(tree, ROOT_INO, `${expectedTree}-settled`);
  expect(digestTree(`${expectedTree}-settled`)).toEqual(digestTree(expectedTree));
  tree.close();
});
