/**
 * Fixtures for storage tests. A "world" is a file system with a database, an image directory and a source directory. It
 * is backed by either a real temporary directory or the simulated disk, so that the same tests run against both.
 */
import * as nodeFs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach } from "vitest";
import type { UploadMode } from "../../kernel/catalog/version.ts";
import { createFileSystem } from "../../adapters/disk/file-system.ts";
import type { MountGuard } from "../../adapters/disk/mount-guard.ts";
import type { ImageId, UnixMs, VPath } from "../../kernel/ids.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import { hashOfBlock, pathOf, placeOfBlock } from "../../kernel/index/view.ts";
import {
  type FileName,
  type FileSystem,
  type FsCall,
  FsFailure,
  type FsValue,
  type Handle,
  type RootName,
  type StorageProgram,
  parseFileName,
} from "../../kernel/storage/call.ts";
import * as calls from "../../kernel/storage/calls.ts";
import type { Commit } from "../../kernel/storage/commit.ts";
import { type StorageContext, programOf } from "../../kernel/storage/program.ts";
import type {
  DiskRequest,
  DiskResult,
  DiskValue,
  Inventory,
  LastRun,
  Place,
} from "../../kernel/storage/request.ts";
import { runProgram } from "../../kernel/storage/run.ts";
import { isStored } from "../../kernel/storage/prepared.ts";
import { removeTree } from "../../kernel/storage/remove-tree.ts";
import { type ByteString, byteString } from "../../kernel/text.ts";
import type { SignedState } from "../../kernel/wire/signed-state.ts";
import { type Below, type CrashModel, type SimDisk, createSimDisk } from "../../sim/disk/disk.ts";
import { valueOf } from "../../sim/sweep/uploads.ts";

export type Roots = { readonly db: RootName; readonly images: RootName; readonly source: RootName };
/** Text that describes one entry: `directory`, a symlink's target, or a file's mode and content. */
export type Seen = string;

export type World = {
  readonly fs: FileSystem;
  readonly roots: Roots;
  readonly context: StorageContext;
  openHandles(): number;
  /** Simulates the end of the process, which releases its handles and locks. */
  restart(): void;
  tree(root: RootName): Map<string, Seen>;
  identities(root: RootName): Map<string, string>;
  end(): void;
};

export async function realWorld(guard?: MountGuard): Promise<World> {
  const folder = nodeFs.mkdtempSync(join(tmpdir(), "ciruela-storage-"));
  const roots = {
    db: join(folder, "db") as RootName,
    images: join(folder, "images") as RootName,
    source: join(folder, "source") as RootName,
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
    end: () => nodeFs.rmSync(folder, { recursive: true, force: true }),
  };
}

function realTree(root: string, show: (stat: nodeFs.Stats, content: string) => string): Map<string, Seen> {
  const found = new Map<string, Seen>();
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
      } else found.set(key, stat.isFile() ? show(stat, byteString(nodeFs.readFileSync(path))) : "other");
    }
  };
  visit(Buffer.from(root), "");
  return found;
}

/** Thrown instead of performing a call, to simulate a power cut at that point. */
export class PowerCut extends Error {}

/** Returns a deterministic random number generator for a seed. */
export function belowOf(seed: number): Below {
  let state = (seed * 2_654_435_761 + 12_345) >>> 0;
  return (bound) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * bound);
  };
}

export type SimWorld = World & { readonly disk: SimDisk };

export function simWorld(model: CrashModel): SimWorld {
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
  show: (mode: number, content: string) => string,
): Map<string, Seen> {
  const found = new Map<string, Seen>();
  for (const [path, each] of disk.tree(root)) {
    if (each.kind === "directory") found.set(path, "directory");
    else if (each.kind === "link") found.set(path, `-> ${each.target}`);
    else found.set(path, show(each.mode, byteString(each.bytes)));
  }
  return found;
}

export const worlds: readonly { readonly world: string; readonly make: () => Promise<World> }[] = [
  { world: "real file system", make: realWorld },
  { world: "simulated disk (weak crash model)", make: async () => simWorld("weak") },
  { world: "simulated disk (ordered crash model)", make: async () => simWorld("ordered") },
];

/** Returns a world that is recreated before each test of a suite and cleaned up afterwards. */
export function freshWorld(make: () => Promise<World>): World {
  const world = {} as World;
  beforeEach(async () => void Object.assign(world, await make()));
  afterEach(() => world.end());
  return world;
}

/**
 * Returns a view of the world that calls `before` ahead of each file-system call. `before` may throw to prevent the
 * call.
 */
export function watched(world: World, before: (call: FsCall) => void): World {
  const perform = (call: FsCall): FsValue => {
    before(call);
    return world.fs.perform(call);
  };
  return { ...world, fs: { perform } };
}

/** Returns a view of the world in which the calls selected by `fails` fail with `code`. */
export function failing(
  world: World,
  fails: (call: FsCall) => boolean,
  code: FsFailure["code"] = "io",
): World {
  return watched(world, (call) => {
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
export function inFolder<T>(
  world: World,
  root: RootName,
  path: string,
  use: (dir: Handle) => StorageProgram<T>,
): T {
  const parts = path.split("/").filter((part) => part !== "");
  return runProgram(
    world.fs,
    calls.usingPath(runProgram(world.fs, calls.root(root)), parts.map(fileName), use),
  );
}

/**
 * Specifies one entry: a file's content, an executable's content (`run`), a symlink's target (`to`), or null for a
 * directory.
 */
export type Plant = string | { readonly run: string } | { readonly to: string } | null;
/** Specifies a directory tree as a map from relative paths to entries. */
export type Garden = Readonly<Record<string, Plant>>;

export const fileName = (text: string): FileName => {
  const name = parseFileName(text as ByteString);
  if (name === null) throw new Error(text);
  return name;
};

const bytesOfText = (text: string) => Uint8Array.from(Buffer.from(text, "latin1"));

/**
 * Replaces the contents of a directory with the given tree. Paths are byte strings, and missing parents are created.
 */
export function plant(world: World, root: RootName, garden: Garden, below: readonly string[] = []): void {
  runProgram(world.fs, planted(root, garden, below));
}

function* planted(root: RootName, garden: Garden, below: readonly string[]): StorageProgram<void> {
  const top = yield* calls.root(root);
  yield* calls.usingMadePath(top, below.map(fileName), function* (dir) {
    for (const name of yield* calls.list(dir)) yield* removeTree(dir, name);
    for (const [path, what] of Object.entries(garden)) {
      const parts = path.split("/").map(fileName);
      const own = parts.pop() ?? fileName("none");
      yield* calls.usingMadePath(dir, parts, function* (folder) {
        if (what === null) yield* calls.makeDirectory(folder, own);
        else if (typeof what === "object" && "to" in what) {
          yield* calls.makeLink(folder, own, what.to as ByteString);
        } else
          yield* calls.using(calls.createFile(folder, own), function* (file) {
            const content = typeof what === "string" ? what : what.run;
            if (content !== "") yield* calls.write(file, 0, bytesOfText(content));
            if (typeof what === "object") yield* calls.setMode(file, 0o755);
          });
      });
    }
  });
  yield* calls.syncFileSystem(top);
}

export function run(world: World, request: DiskRequest): DiskResult {
  return runProgram(world.fs, programOf(request, world.context));
}

/** Runs a request that must succeed, and returns its value. */
export function done<K extends DiskValue["kind"]>(
  world: World,
  kind: K,
  request: DiskRequest,
): Extract<DiskValue, { kind: K }> {
  return valueOf(kind, run(world, request));
}

export function codeOf(result: DiskResult): string {
  return result.ok ? "fine" : result.code;
}

export type Sealed = { readonly index: PackedIndex; readonly text: Uint8Array };

/**
 * Builds the source's index as the uploader does: walks the tree, hashes it in two halves, and serialises the index.
 */
export function seal(world: World): Sealed {
  const root = world.roots.source;
  const { tree } = done(world, "tree", { kind: "walk", root });
  const half = tree.entryCount >> 1;
  for (const [from, to] of [
    [0, half],
    [half, tree.entryCount],
  ] as const) {
    const { hashes } = done(world, "digests", { kind: "digest_files", root, tree, from, to });
    tree.hashes.set(hashes, (tree.firstBlocks[from] ?? 0) * 32);
  }
  return done(world, "sealed", { kind: "seal_index", tree });
}

/** Replaces the source with the given tree, and returns its index. */
export function sealedOf(world: World, garden: Garden): Sealed {
  plant(world, world.roots.source, garden);
  return seal(world);
}

export function stateOf(image: ImageId, timestamp: number): SignedState {
  return { image, signatures: [{ timestamp, bytes: new Uint8Array(64).fill(timestamp % 256) }] };
}

export const PATH = "/key/group/app" as VPath;
export const placeAt = (world: World, path: VPath = PATH): Place => ({ path, root: world.roots.images });

/** Describes an upload. By default it is an append to `PATH` in stage `s1`. */
export type Upload = {
  readonly sealed: Sealed;
  readonly place?: Place;
  readonly stage?: string;
  readonly mode?: UploadMode;
  readonly sources?: readonly { readonly path: VPath; readonly image: ImageId }[];
  /** Signing time in milliseconds since 1970. The default for a replace is later than the default for an append. */
  readonly timestamp?: number;
  readonly wall?: UnixMs;
};

/** A wall-clock time that is later than any timestamp on a disk. */
export const WALL = 4_000_000_000_000 as UnixMs;

/** Yields every disk request of an upload, including the reads of missing blocks from the source. */
export function* requestsOf(world: World, upload: Upload): Generator<DiskRequest, void, DiskResult> {
  const { place = placeAt(world), stage = "s1", mode = "append", sealed } = upload;
  const { index, text } = sealed;
  const image = index.image;
  const timestamp = upload.timestamp ?? (mode === "replace" ? 8 : 7);
  yield { kind: "put_promise", place, stage, mode, state: stateOf(image, timestamp) };
  yield { kind: "store_index", image, text };
  const prepared = yield { ...prepareOf(place, image, stage), sources: upload.sources ?? [] };
  const { stored } = valueOf("stage", prepared);
  for (let block = 0; block < index.blockCount; block++) {
    if (isStored(stored, block)) continue;
    const read = yield readOf(world, index, block);
    yield writeOf({ place, stage, sealed }, block, valueOf("bytes", read).bytes);
  }
  yield { kind: "commit", place, image, stage, mode, again: false, wall: upload.wall ?? WALL };
}

export function prepareOf(
  place: Place,
  image: ImageId,
  stage: string,
): Extract<DiskRequest, { kind: "prepare_stage" }> {
  return { kind: "prepare_stage", place, image, stage, sources: [], afresh: false };
}

export function readOf(world: World, index: PackedIndex, block: number): DiskRequest {
  const { entry, offset, length } = placeOfBlock(index, block);
  const hash = hashOfBlock(index, block);
  return { kind: "read_source", root: world.roots.source, file: pathOf(index, entry), offset, length, hash };
}

export function writeOf(
  { place, stage, sealed }: Required<Pick<Upload, "place" | "stage" | "sealed">>,
  block: number,
  bytes: Uint8Array,
): DiskRequest {
  const { index } = sealed;
  const { entry, offset } = placeOfBlock(index, block);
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

export type Counted = { blocks: number; stage: Extract<DiskValue, { kind: "stage" }> | null };

/** Runs a whole upload, and throws if any request fails. */
export function upload(world: World, asked: Upload): Counted {
  const counted: Counted = { blocks: 0, stage: null };
  const requests = requestsOf(world, asked);
  let next = requests.next();
  while (next.done !== true) {
    const result = run(world, next.value);
    if (!result.ok) throw new Error(`${next.value.kind} ${result.code}: ${result.detail}`);
    if (result.value.kind === "stage") counted.stage = result.value;
    if (next.value.kind === "write_block") counted.blocks += 1;
    next = requests.next(result);
  }
  return counted;
}

/** Writes a tree to the source and uploads it. */
export function put(world: World, garden: Garden, more: Omit<Upload, "sealed"> = {}): Sealed {
  const sealed = sealedOf(world, garden);
  upload(world, { ...more, sealed });
  return sealed;
}

/** Runs an upload up to its commit, and returns the commit request without running it. */
export function upToCommit(world: World, asked: Upload): Commit {
  const requests = requestsOf(world, asked);
  for (let next = requests.next(); next.done !== true; next = requests.next(run(world, next.value)))
    if (next.value.kind === "commit") return next.value;
  throw new Error("an upload ends with its commit");
}

/** Returns a restarted world in which a one-file image has been uploaded to each path. */
export function uploadedTo(paths: readonly VPath[]): { readonly world: SimWorld; readonly image: ImageId } {
  const world = simWorld("weak");
  const sealed = sealedOf(world, { file: "1" });
  for (const path of paths) upload(world, { place: placeAt(world, path), sealed });
  world.restart();
  return { world, image: sealed.index.image };
}

export function recoverRequest(tag = "r1"): DiskRequest {
  return { kind: "recover", keys: ["key"], tag };
}

export function adoptRequest(world: World, tag = "r1", numLevels = 2): DiskRequest {
  return { kind: "adopt", key: "key", root: world.roots.images, numLevels, tag };
}

/** Runs startup recovery, and returns the records of the last run together with the images found. */
export function started(world: World, tag = "r1", numLevels = 2): LastRun & Inventory {
  const last = done(world, "recovered", recoverRequest(tag));
  const { found, kept, problems, unread, complete } = done(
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
export function restarted(world: World, tag = "r1"): LastRun & Inventory {
  world.restart();
  return started(world, tag);
}

/** Returns the entries of `tree` below a path, with relative keys. */
export function below(tree: Map<string, Seen>, path: string): Map<string, Seen> {
  const found = new Map<string, Seen>();
  for (const [key, what] of tree) if (key.startsWith(`${path}/`)) found.set(key.slice(path.length + 1), what);
  return found;
}

/** Returns the entries that `tree` should show once the given tree is committed as an image. */
export function grown(garden: Garden): Map<string, Seen> {
  const found = new Map<string, Seen>();
  for (const [path, what] of Object.entries(garden)) {
    const parts = path.split("/");
    for (let at = 1; at < parts.length; at++) found.set(parts.slice(0, at).join("/"), "directory");
    if (what === null) found.set(path, "directory");
    else if (typeof what === "string") found.set(path, `644 ${what}`);
    else found.set(path, "to" in what ? `-> ${what.to}` : `755 ${what.run}`);
  }
  return found;
}
