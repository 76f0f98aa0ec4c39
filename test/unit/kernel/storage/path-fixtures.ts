/** Edits and observes a simulated storage world by absolute paths, such as `/images/group/app/file`. */
import * as calls from "../../../../kernel/storage/io/syscalls.ts";
import { type ByteString, utf8Encode } from "../../../../kernel/core/base/text.ts";
import type { ImageId } from "../../../../kernel/core/model/ids.ts";
import type { CommitRequest } from "../../../../kernel/storage/commit/commit.ts";
import type { DiskRequest, ImageLocation } from "../../../../kernel/storage/disk-requests.ts";
import { removeTree } from "../../../../kernel/storage/io/remove-tree.ts";
import {
  type FileName,
  type FileStat,
  type FsCall,
  type FsCode,
  FsFailure,
  type FsValue,
  type Handle,
  type RootName,
  type StorageRoutine,
} from "../../../../kernel/storage/io/syscall-types.ts";
import {
  createSimWorld,
  fileName,
  inDirectory,
  locationAt,
  resultCodeOf,
  runDiskRequest,
  type SealedSource,
  sealTree,
  type SimStorageWorld,
  type StorageWorld,
  type TreeSpec,
  type UploadSpec,
  uploadTree,
  uploadUntilCommit,
} from "./storage-fixtures.ts";

/** The base directory, the live tree and the state directory of the fixtures' default path. */
export const BASE = "/images/group";
export const LIVE = `${BASE}/app`;
export const STATES = "/db/signatures/key/group";

export type WorldEdit = (world: SimStorageWorld) => unknown;

/** Runs a routine in the parent directory of `path`, which is created if necessary. */
export function atPath<T>(
  world: StorageWorld,
  path: string,
  use: (dir: Handle, name: FileName) => StorageRoutine<T>,
): T {
  const [root, ...names] = path.slice(1).split("/").map(fileName);
  const name = names.pop() as FileName;
  return inDirectory(world, `/${root}` as RootName, "", (top) =>
    calls.usingMadePath(top, names, (dir) => use(dir, name)),
  );
}

export const deletePath = (world: StorageWorld, path: string): void => atPath(world, path, removeTree);
export const statPath = (world: StorageWorld, path: string): FileStat => atPath(world, path, calls.statName);
export const listPath = (world: StorageWorld, path: string): readonly string[] =>
  atPath(world, `${path}/-`, calls.list);

/** Replaces an entry with a new file, a symbolic link or, for null, an empty directory. */
export function putPath(
  world: StorageWorld,
  path: string,
  entry: string | Uint8Array | { to: string } | null,
): void {
  deletePath(world, path);
  atPath(world, path, (dir, name) => {
    if (entry === null) return calls.makeDirectory(dir, name);
    if (typeof entry === "object" && "to" in entry) return calls.makeLink(dir, name, entry.to as ByteString);
    return calls.using(calls.createFile(dir, name), (file) =>
      calls.write(file, 0, Uint8Array.from(Buffer.from(entry))),
    );
  });
}

export function overwritePath(world: StorageWorld, path: string, text: string): void {
  atPath(world, path, (dir, name) =>
    calls.using(calls.openForWrite(dir, name), (file) => calls.write(file, 0, utf8Encode(text))),
  );
}

export function chmodPath(world: StorageWorld, path: string, mode: number): void {
  const open = statPath(world, path).kind === "file" ? calls.openFile : calls.openDirectory;
  atPath(world, path, (dir, name) => calls.using(open(dir, name), (handle) => calls.setMode(handle, mode)));
}

/** Returns a view whose calls pass through `around`, with a label such as `open_file /db/time`. */
export function interceptCalls(
  world: StorageWorld,
  around: (label: string, perform: () => FsValue) => FsValue,
): StorageWorld {
  const paths = new Map<number, string>();
  const pathIn = (call: FsCall): string => {
    if ("root" in call) return [call.root, ...("path" in call ? call.path : [])].join("/");
    if (call.call === "rename") return `${paths.get(call.fromDir)}/${call.from}`;
    if ("dir" in call) return `${paths.get(call.dir)}${"name" in call ? `/${call.name}` : ""}`;
    return "handle" in call ? `${paths.get(call.handle)}` : "";
  };
  const perform = (call: FsCall): FsValue => {
    const value = around(`${call.call} ${pathIn(call)}`, () => world.fs.perform(call));
    if (typeof value === "number") paths.set(value, pathIn(call));
    return value;
  };
  return { ...world, fs: { perform } };
}

/** Returns a view in which the calls fail whose whole label matches the regular expression. */
export function failAt(world: StorageWorld, pattern: string, code: FsCode = "io"): StorageWorld {
  return interceptCalls(world, (label, perform) => {
    if (new RegExp(`^(${pattern})$`).test(label))
      throw new FsFailure(code, label.split(" ")[0] as FsCall["call"], "injected");
    return perform();
  });
}

/** Returns a view in which the status of one path has other fields. */
export function withStatus(world: StorageWorld, path: string, fields: Partial<FileStat>): StorageWorld {
  return interceptCalls(world, (label, perform) =>
    label === `stat ${path}` || label === `stat_name ${path}`
      ? { ...(perform() as FileStat), ...fields }
      : perform(),
  );
}

/** Returns the paths on which `run` makes calls of one kind, in order. */
export function pathsCalled(
  world: StorageWorld,
  kind: FsCall["call"],
  run: (world: StorageWorld) => unknown,
): readonly string[] {
  const paths: string[] = [];
  run(
    interceptCalls(world, (label, perform) => {
      if (label.startsWith(`${kind} `)) paths.push(label.slice(kind.length + 1));
      return perform();
    }),
  );
  return paths;
}

export const runForCode = (world: StorageWorld, request: DiskRequest): string =>
  resultCodeOf(runDiskRequest(world, request));

/** Returns a tree of `count` files with different contents, whose paths start with `prefix`. */
export function manyFiles(count: number, prefix = "f"): TreeSpec {
  return Object.fromEntries(Array.from({ length: count }, (_, nth) => [`${prefix}${1000 + nth}`, `${nth}`]));
}

export type DeployedWorld = SealedSource & { world: SimStorageWorld; place: ImageLocation; image: ImageId };

/** Returns a new world in which the tree is live, with the timestamp 7. */
export function deployTree(tree: TreeSpec = { file: "old" }): DeployedWorld {
  const world = createSimWorld("weak");
  const sealed = uploadTree(world, tree);
  return { ...sealed, world, place: locationAt(world), image: sealed.index.image };
}

/** Fills the stage `s2` with a replacement that has the timestamp 8, and returns its commit request. */
export function stageTree(
  world: StorageWorld,
  tree: TreeSpec,
  options: Partial<UploadSpec> = {},
): CommitRequest {
  return uploadUntilCommit(world, {
    sealed: sealTree(world, tree),
    stage: "s2",
    mode: "replace",
    ...options,
  });
}

export const STAGED = `${BASE}/.tmp.app.s2`;
