/**
 * Fixtures for storage tests. A "world" is a file system with a database, an image directory and a source directory. It
 * is backed by either a real temporary directory or the simulated disk, so that the same tests run against both.
 */
import * as nodeFs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach } from "vitest";
import type { UploadMode } from "../../../../kernel/reconciliation/version.ts";
import { createFileSystem } from "../../../../adapters/disk/port/file-system.ts";
import type { MountGuard } from "../../../../adapters/disk/linux/mount-guard.ts";
import type { ImageId, UnixMs, VPath } from "../../../../kernel/core/model/ids.ts";
import type { PackedIndex } from "../../../../kernel/core/index/packed.ts";
import { hashOfBlock, pathOf, locateBlock } from "../../../../kernel/core/index/accessors.ts";
import {
  type FileName,
  type FileSystem,
  type FsCall,
  FsFailure,
  type FsValue,
  type Handle,
  type RootName,
  type StorageRoutine,
  parseFileName,
} from "../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../kernel/storage/io/syscalls.ts";
import type { CommitRequest } from "../../../../kernel/storage/commit/commit.ts";
import { type StorageContext, routineFor } from "../../../../kernel/storage/request-table.ts";
import type { DiskRequest, ImageLocation } from "../../../../kernel/storage/disk-requests.ts";
import { runRoutine } from "../../../../kernel/storage/io/interpreter.ts";
import { isStored } from "../../../../kernel/storage/staging/block-bitmap.ts";
import { removeTree } from "../../../../kernel/storage/io/remove-tree.ts";
import { type ByteString, byteString } from "../../../../kernel/core/base/text.ts";
import type { SignedState } from "../../../../kernel/core/wire/signed-state.ts";
import type {
  DiskResult,
  DiskValue,
  DirectoryInventory,
  PreviousRunState,
} from "../../../../kernel/storage/disk-results.ts";
import {
  type RandomBelow,
  type CrashModel,
  type SimDisk,
  createSimDisk,
} from "../../../../sim/world/disk/disk.ts";
import { expectDiskValue } from "../../../../sim/experiments/crash-points/fixtures.ts";

export type StorageRoots = { readonly db: RootName; readonly images: RootName; readonly source: RootName };
/** Text that describes one entry: `directory`, a symlink's target, or a file's mode and content. */
export type EntryDescription = string;

export type StorageWorld = {
  readonly fs: FileSystem;
  readonly roots: StorageRoots;
  readonly context: StorageContext;
  openHandles(): number;
  /** Simulates the end of the process, which releases its handles and locks. */
  restart(): void;
  tree(root: RootName): Map<string, EntryDescription>;
  identities(root: RootName): Map<string, string>;
  end(): void;
};

export async function createRealWorld(guard?: MountGuard): Promise<StorageWorld> {
  const directory = nodeFs.mkdtempSync(join(tmpdir(), "ciruela-storage-"));
  const roots = {
    db: join(directory, "db") as RootName,
    images: join(directory, "images") as RootName,
    source: join(directory, "source") as RootName,
  };
  for (const each of Object.values(roots)) nodeFs.mkdirSync(each);
  const inner = await createFileSystem(undefined, undefined, guard);
  const open = new Set<Handle>();
  const fs: FileSystem = {
    perform(call: FsCall): FsValue {
      const value = inner.perform(call);
      if (/^(open_|create_file)/.test(call.call)) open.add(value as Handle);
      if (call.call === "close") open.delete(call.handle);
      return value;
    },
  };
  return {
    fs,
    roots,
    context: { db: roots.db },
    openHandles: () => open.size,
    restart() {
      for (const handle of open) inner.perform({ call: "close", handle });
      open.clear();
    },
    tree: (root) => realTree(root, (stat, content) => `${(stat.mode & 0o7777).toString(8)} ${content}`),
    identities: (root) => realTree(root, (stat) => `${stat.ino} ${stat.nlink}`),
    end: () => nodeFs.rmSync(directory, { recursive: true, force: true }),
  };
}

function realTree(
  root: string,
  describeFile: (stat: nodeFs.Stats, content: string) => string,
): Map<string, EntryDescription> {
  const found = new Map<string, EntryDescription>();
  const visit = (dir: Buffer, prefix: string): void => {
    for (const name of nodeFs.readdirSync(dir, { encoding: "buffer" })) {
      const path = Buffer.concat([dir, Buffer.from("/"), name]);
      const key = prefix + byteString(name);
      const stat = nodeFs.lstatSync(path);
      if (stat.isSymbolicLink()) {
        found.set(key, `-> ${byteString(nodeFs.readlinkSync(path, { encoding: "buffer" }))}`);
      } else if (stat.isDirectory()) {
        found.set(key, "directory");
        visit(path, `${key}/`);
      } else
        found.set(key, stat.isFile() ? describeFile(stat, byteString(nodeFs.readFileSync(path))) : "other");
    }
  };
  visit(Buffer.from(root), "");
  return found;
}

/** Thrown instead of performing a call, to simulate a power cut at that point. */
export class PowerCut extends Error {}

/** Returns a deterministic random number generator for a seed. */
export function createSeededRandom(seed: number): RandomBelow {
  let state = (seed * 2_654_435_761 + 12_345) >>> 0;
  return (bound) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * bound);
  };
}

export type SimStorageWorld = StorageWorld & { readonly disk: SimDisk };

export function createSimWorld(model: CrashModel): SimStorageWorld {
  const disk = createSimDisk(model);
  const roots = {
    db: "/db" as RootName,
    images: "/images" as RootName,
    source: "/source" as RootName,
  };
  for (const each of Object.values(roots)) disk.makeRoot(each);
  return {
    disk,
    fs: disk,
    roots,
    context: { db: roots.db },
    openHandles: () => disk.openHandles(),
    restart: () => disk.kill(),
    tree: (root) => simTree(disk, root, (mode, content) => `${mode.toString(8)} ${content}`),
    identities: (root) => {
      const found = new Map<string, string>();
      for (const [path, each] of disk.tree(root)) {
        if (each.kind === "file") found.set(path, `${each.inode} ${each.links}`);
      }
      return found;
    },
    end: () => undefined,
  };
}

function simTree(
  disk: SimDisk,
  root: RootName,
  describeFile: (mode: number, content: string) => string,
): Map<string, EntryDescription> {
  const found = new Map<string, EntryDescription>();
  for (const [path, each] of disk.tree(root)) {
    if (each.kind === "directory") found.set(path, "directory");
    else if (each.kind === "link") found.set(path, `-> ${each.target}`);
    else found.set(path, describeFile(each.mode, byteString(each.bytes)));
  }
  return found;
}

export const STORAGE_WORLDS: readonly {
  readonly world: string;
  readonly make: () => Promise<StorageWorld>;
}[] = [
  { world: "real file system", make: createRealWorld },
  { world: "simulated disk (weak crash model)", make: async () => createSimWorld("weak") },
  { world: "simulated disk (ordered crash model)", make: async () => createSimWorld("ordered") },
];

/** Returns a world that is recreated before each test of a suite and cleaned up afterwards. */
export function useFreshWorld(make: () => Promise<StorageWorld>): StorageWorld {
  const world = {} as StorageWorld;
  beforeEach(async () => void Object.assign(world, await make()));
  afterEach(() => world.end());
  return world;
}

/**
 * Returns a view of the world that calls `before` ahead of each file-system call. `before` may throw to prevent the
 * call.
 */
export function withCallObserver(world: StorageWorld, before: (call: FsCall) => void): StorageWorld {
  const perform = (call: FsCall): FsValue => {
    before(call);
    return world.fs.perform(call);
  };
  return { ...world, fs: { perform } };
}

/** Returns a view of the world in which the calls selected by `fails` fail with `code`. */
export function withFailingCalls(
  world: StorageWorld,
  fails: (call: FsCall) => boolean,
  code: FsFailure["code"] = "io",
): StorageWorld {
  return withCallObserver(world, (call) => {
    if (fails(call)) throw new FsFailure(code, call.call, "of a test");
  });
}

/** Returns a predicate that matches calls of the given kind on the given name. */
export function isCall(kind: FsCall["call"], name: string): (call: FsCall) => boolean {
  return (call) => call.call === kind && "name" in call && call.name === name;
}

/**
 * Runs a routine in a directory below a root, as another process would. `path` is like `a/b`, or empty for the root
 * itself.
 */
export function inDirectory<T>(
  world: StorageWorld,
  root: RootName,
  path: string,
  use: (dir: Handle) => StorageRoutine<T>,
): T {
  const parts = path.split("/").filter((part) => part !== "");
  return runRoutine(
    world.fs,
    calls.usingPath(runRoutine(world.fs, calls.root(root)), parts.map(fileName), use),
  );
}

/**
 * Specifies one entry: a file's content, an executable's content (`run`), a symlink's target (`to`), or null for a
 * directory.
 */
export type EntrySpec = string | { readonly run: string } | { readonly to: string } | null;
/** Specifies a directory tree as a map from relative paths to entries. */
export type TreeSpec = Readonly<Record<string, EntrySpec>>;

export const fileName = (text: string): FileName => {
  const name = parseFileName(text as ByteString);
  if (name === null) throw new Error(text);
  return name;
};

const bytesOfText = (text: string) => Uint8Array.from(Buffer.from(text, "latin1"));

/**
 * Replaces the contents of a directory with the given tree. Paths are byte strings, and missing parents are created.
 */
export function populateTree(
  world: StorageWorld,
  root: RootName,
  treeSpec: TreeSpec,
  subdirectory: readonly string[] = [],
): void {
  runRoutine(world.fs, populateTreeRoutine(root, treeSpec, subdirectory));
}

function* populateTreeRoutine(
  root: RootName,
  treeSpec: TreeSpec,
  subdirectory: readonly string[],
): StorageRoutine<void> {
  const top = yield* calls.root(root);
  yield* calls.usingMadePath(top, subdirectory.map(fileName), function* (dir) {
    for (const name of yield* calls.list(dir)) yield* removeTree(dir, name);
    for (const [path, entry] of Object.entries(treeSpec)) {
      const parts = path.split("/").map(fileName);
      const entryName = parts.pop() ?? fileName("none");
      yield* calls.usingMadePath(dir, parts, function* (directory) {
        if (entry === null) yield* calls.makeDirectory(directory, entryName);
        else if (typeof entry === "object" && "to" in entry) {
          yield* calls.makeLink(directory, entryName, entry.to as ByteString);
        } else
          yield* calls.using(calls.createFile(directory, entryName), function* (file) {
            const content = typeof entry === "string" ? entry : entry.run;
            if (content !== "") yield* calls.write(file, 0, bytesOfText(content));
            if (typeof entry === "object") yield* calls.setMode(file, 0o755);
          });
      });
    }
  });
  yield* calls.syncFileSystem(top);
}

export function runDiskRequest(world: StorageWorld, request: DiskRequest): DiskResult {
  return runRoutine(world.fs, routineFor(request, world.context));
}

/** Runs a request that must succeed, and returns its value. */
export function mustRun<K extends DiskValue["kind"]>(
  world: StorageWorld,
  kind: K,
  request: DiskRequest,
): Extract<DiskValue, { kind: K }> {
  return expectDiskValue(kind, runDiskRequest(world, request));
}

export function resultCodeOf(result: DiskResult): string {
  return result.ok ? "fine" : result.code;
}

export type SealedSource = { readonly index: PackedIndex; readonly text: Uint8Array };

/**
 * Builds the source's index as the uploader does: walks the tree, hashes it in two halves, and serialises the index.
 */
export function sealSource(world: StorageWorld): SealedSource {
  const root = world.roots.source;
  const { tree } = mustRun(world, "tree", { kind: "walk", root });
  const half = tree.entryCount >> 1;
  for (const [from, to] of [
    [0, half],
    [half, tree.entryCount],
  ] as const) {
    const { hashes } = mustRun(world, "digests", { kind: "digest_files", root, tree, from, to });
    tree.hashes.set(hashes, (tree.firstBlocks[from] ?? 0) * 32);
  }
  return mustRun(world, "sealed", { kind: "seal_index", tree });
}

/** Replaces the source with the given tree, and returns its index. */
export function sealTree(world: StorageWorld, treeSpec: TreeSpec): SealedSource {
  populateTree(world, world.roots.source, treeSpec);
  return sealSource(world);
}

export function signedStateOf(image: ImageId, timestamp: number): SignedState {
  return { image, signatures: [{ timestamp, bytes: new Uint8Array(64).fill(timestamp % 256) }] };
}

export const PATH = "/key/group/app" as VPath;
export const locationAt = (world: StorageWorld, path: VPath = PATH): ImageLocation => ({
  path,
  root: world.roots.images,
});

/** Describes an upload. By default it is an append to `PATH` in stage `s1`. */
export type UploadSpec = {
  readonly sealed: SealedSource;
  readonly place?: ImageLocation;
  readonly stage?: string;
  readonly mode?: UploadMode;
  readonly sources?: readonly { readonly path: VPath; readonly image: ImageId }[];
  /** Signing time in milliseconds since 1970. The default for a replace is later than the default for an append. */
  readonly timestamp?: number;
  readonly wall?: UnixMs;
  readonly mtimeStepMs?: number;
};

/** A wall-clock time that is later than any timestamp on a disk. */
export const FUTURE_WALL_MS = 4_000_000_000_000 as UnixMs;

/** Yields every disk request of an upload, including the reads of missing blocks from the source. */
export function* uploadRequestsOf(
  world: StorageWorld,
  upload: UploadSpec,
): Generator<DiskRequest, void, DiskResult> {
  const { place = locationAt(world), stage = "s1", mode = "append", sealed } = upload;
  const { index, text } = sealed;
  const image = index.image;
  const timestamp = upload.timestamp ?? (mode === "replace" ? 8 : 7);
  yield { kind: "put_promise", place, stage, mode, state: signedStateOf(image, timestamp) };
  yield { kind: "store_index", image, text };
  const prepared = yield { ...prepareStageRequest(place, image, stage), sources: upload.sources ?? [] };
  const { stored } = expectDiskValue("stage", prepared);
  for (let block = 0; block < index.blockCount; block++) {
    if (isStored(stored, block)) continue;
    const read = yield readSourceRequest(world, index, block);
    yield writeBlockRequest({ place, stage, sealed }, block, expectDiskValue("bytes", read).bytes);
  }
  const { wall = FUTURE_WALL_MS, mtimeStepMs = 1_000 } = upload;
  yield { kind: "commit", place, image, stage, mode, again: false, wall, mtimeStepMs };
}

export function prepareStageRequest(
  place: ImageLocation,
  image: ImageId,
  stage: string,
): Extract<DiskRequest, { kind: "prepare_stage" }> {
  return { kind: "prepare_stage", place, image, stage, sources: [], afresh: false };
}

export function readSourceRequest(world: StorageWorld, index: PackedIndex, block: number): DiskRequest {
  const { entry, offset, length } = locateBlock(index, block);
  const hash = hashOfBlock(index, block);
  return { kind: "read_source", root: world.roots.source, file: pathOf(index, entry), offset, length, hash };
}

export function writeBlockRequest(
  { place, stage, sealed }: Required<Pick<UploadSpec, "place" | "stage" | "sealed">>,
  block: number,
  bytes: Uint8Array,
): DiskRequest {
  const { index } = sealed;
  const { entry, offset } = locateBlock(index, block);
  return {
    kind: "write_block",
    place,
    image: index.image,
    stage,
    file: pathOf(index, entry),
    offset,
    hash: hashOfBlock(index, block),
    bytes,
  };
}

export type UploadCounts = { blocks: number; stage: Extract<DiskValue, { kind: "stage" }> | null };

/** Runs a whole upload, and throws if any request fails. */
export function runUpload(world: StorageWorld, spec: UploadSpec): UploadCounts {
  const counts: UploadCounts = { blocks: 0, stage: null };
  const requests = uploadRequestsOf(world, spec);
  let next = requests.next();
  while (next.done !== true) {
    const result = runDiskRequest(world, next.value);
    if (!result.ok) throw new Error(`${next.value.kind} ${result.code}: ${result.detail}`);
    if (result.value.kind === "stage") counts.stage = result.value;
    if (next.value.kind === "write_block") counts.blocks += 1;
    next = requests.next(result);
  }
  return counts;
}

/** Writes a tree to the source and uploads it. */
export function uploadTree(
  world: StorageWorld,
  treeSpec: TreeSpec,
  options: Omit<UploadSpec, "sealed"> = {},
): SealedSource {
  const sealed = sealTree(world, treeSpec);
  runUpload(world, { ...options, sealed });
  return sealed;
}

/** Runs an upload up to its commit, and returns the commit request without running it. */
export function uploadUntilCommit(world: StorageWorld, spec: UploadSpec): CommitRequest {
  const requests = uploadRequestsOf(world, spec);
  for (
    let next = requests.next();
    next.done !== true;
    next = requests.next(runDiskRequest(world, next.value))
  )
    if (next.value.kind === "commit") return next.value;
  throw new Error("an upload ends with its commit");
}

/** Returns a restarted world in which a one-file image has been uploaded to each path. */
export function createWorldWithImages(paths: readonly VPath[]): {
  readonly world: SimStorageWorld;
  readonly image: ImageId;
} {
  const world = createSimWorld("weak");
  const sealed = sealTree(world, { file: "1" });
  for (const path of paths) runUpload(world, { place: locationAt(world, path), sealed });
  world.restart();
  return { world, image: sealed.index.image };
}

export function recoverRequest(tag = "r1"): DiskRequest {
  return { kind: "recover", keys: ["key"], tag };
}

export function adoptRequest(world: StorageWorld, tag = "r1", numLevels = 2): DiskRequest {
  return { kind: "adopt", key: "key", root: world.roots.images, numLevels, tag };
}

/** Runs startup recovery, and returns the records of the last run together with the images found. */
export function runStartup(
  world: StorageWorld,
  tag = "r1",
  numLevels = 2,
): PreviousRunState & DirectoryInventory {
  const last = mustRun(world, "recovered", recoverRequest(tag));
  const { found, kept, problems, unread, complete } = mustRun(
    world,
    "adopted",
    adoptRequest(world, tag, numLevels),
  );
  return {
    ...last,
    found,
    kept,
    problems: [...last.problems, ...problems],
    unread,
    complete: last.complete && complete,
  };
}

/** Simulates a process restart, and runs startup recovery. */
export function restartAndRecover(world: StorageWorld, tag = "r1"): PreviousRunState & DirectoryInventory {
  world.restart();
  return runStartup(world, tag);
}

/** Returns the entries of `tree` below a path, with relative keys. */
export function entriesBelow(
  tree: Map<string, EntryDescription>,
  path: string,
): Map<string, EntryDescription> {
  const found = new Map<string, EntryDescription>();
  for (const [key, entry] of tree)
    if (key.startsWith(`${path}/`)) found.set(key.slice(path.length + 1), entry);
  return found;
}

/** Returns the entries that `tree` should show once the given tree is committed as an image. */
export function expectedEntriesOf(treeSpec: TreeSpec): Map<string, EntryDescription> {
  const found = new Map<string, EntryDescription>();
  for (const [path, entry] of Object.entries(treeSpec)) {
    const parts = path.split("/");
    for (let at = 1; at < parts.length; at++) found.set(parts.slice(0, at).join("/"), "directory");
    if (entry === null) found.set(path, "directory");
    else if (typeof entry === "string") found.set(path, `644 ${entry}`);
    else found.set(path, "to" in entry ? `-> ${entry.to}` : `755 ${entry.run}`);
  }
  return found;
}
