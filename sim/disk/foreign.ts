/**
 * Directories that others have put where an image may come. Each has one file, whose name no other server or path has. And files that
 * others have left in replaced trees.
 */
import type { FileName, RootName, StorageProgram } from "../../kernel/storage/call.ts";
import * as calls from "../../kernel/storage/calls.ts";
import { runProgram } from "../../kernel/storage/run.ts";
import { byteString, byteStringOfText, bytesOf } from "../../kernel/text.ts";
import type { SimDisk } from "./disk.ts";
import type { Subtree } from "./trees.ts";

const BYTES = bytesOf(byteStringOfText("put by hand"));

/** The one file in a directory that was put at a path, first on the disk of this server. */
export function fileOfForeign(host: string, path: string): FileName {
  return byteStringOfText(`of-${host}${path.replaceAll("/", "-")}`) as FileName;
}

/** Makes it, durably. `inside` is the path below the root. */
export function putForeign(disk: SimDisk, root: RootName, inside: string, host: string, path: string): void {
  runProgram(disk, put(root, inside.split("/") as FileName[], fileOfForeign(host, path)));
}

function* put(root: RootName, names: readonly FileName[], file: FileName): StorageProgram<void> {
  const top = yield* calls.root(root);
  yield* calls.usingMadePath(top, names, (dir) =>
    calls.using(calls.createFile(dir, file), (handle) => calls.write(handle, 0, BYTES)),
  );
  // The first sync may be told of what the disk has lost of others, as `sync -f` is.
  yield* calls.orElse(undefined, calls.syncFileSystem(top));
  yield* calls.syncFileSystem(top);
}

export const LITTER = "left by a program" as FileName;

/** Into the `nth` folder of the hidden trees that are neither stages nor kept versions. False when there is none. */
export function putLitter(disk: SimDisk, root: RootName, db: RootName, nth: number): boolean {
  const records = [...disk.tree(db)]
    .filter(([name]) => name.startsWith("history/") || name.endsWith(".new.state"))
    .map(([, entry]) => (entry.kind === "file" ? byteString(entry.bytes) : ""));
  // A write to a mounted volume would be blamed on the server.
  const mounts = disk.mountPoints(root);
  const isOnVolume = (path: string): boolean => mounts.some((mount) => `/${path}/`.startsWith(`${mount}/`));
  const folders = [...disk.tree(root)].filter(([path, { kind }]) => {
    const tag = /(?:^|\/)\.tmp\.(?!old\.|foreign\.|probe\.)[^/]+\.([0-9a-z]+)(?:\/|$)/.exec(path)?.[1];
    if (isOnVolume(path)) return false;
    return kind === "directory" && tag !== undefined && !records.some((record) => record.includes(tag));
  });
  const [folder] = folders[nth % Math.max(1, folders.length)] ?? [];
  if (folder === undefined) return false;
  const top = runProgram(disk, calls.root(root));
  const made = calls.usingPath(top, folder.split("/") as FileName[], (dir) =>
    calls.using(calls.createFile(dir, LITTER), (file) => calls.write(file, 0, BYTES)),
  );
  return runProgram(disk, calls.orElse(null, made)) !== null;
}

/** Whether that is what stands at a path. */
export function isForeign({ entries }: Subtree, host: string, path: string): boolean {
  return entries.size === 1 && entries.has(fileOfForeign(host, path));
}

/** Whether it is anywhere on the disk, under whatever name. */
export function hasForeign(disk: SimDisk, root: RootName, host: string, path: string): boolean {
  const own = `/${fileOfForeign(host, path)}`;
  return [...disk.tree(root).keys()].some((name) => name.endsWith(own));
}

/** Whether a directory of a disk is one that others have made, whatever its name is now. */
export function holdsForeign(names: Iterable<string>, directory: string): boolean {
  return [...names].some((name) => name.startsWith(`${directory}/of-`));
}
