/**
 * Simulates other programs that write into a server's image directories.
 *
 * A foreign directory occupies the path of a future image, and contains one marker file whose name is unique to the
 * server and path. A stray file is left inside a replaced tree.
 */
import type {
  FileName,
  RootName,
  StorageRoutine,
  Handle,
} from "../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../kernel/storage/io/syscalls.ts";
import { runRoutine } from "../../../../kernel/storage/io/interpreter.ts";
import { byteString, byteStringOfText, bytesOf } from "../../../../kernel/core/base/text.ts";
import type { SimDisk } from "../disk.ts";
import { fileOf, plantEntry } from "./generated-trees.ts";

const FOREIGN_FILE = fileOf(bytesOf(byteStringOfText("put by hand")));

/** Returns the name of the marker file of the foreign directory that was originally created at `path` on `host`. */
function foreignMarkerName(host: string, path: string): FileName {
  return byteStringOfText(`of-${host}${path.replaceAll("/", "-")}`) as FileName;
}

/** Durably creates a foreign directory. `relativePath` is its path relative to the root. */
export function createForeignDirectory(
  disk: SimDisk,
  root: RootName,
  relativePath: string,
  host: string,
  path: string,
): void {
  const [realRoot, real] = disk.realPathOf(root, relativePath);
  const top = runRoutine(disk, calls.root(realRoot));
  const create = (dir: Handle): StorageRoutine<void> =>
    plantEntry(dir, foreignMarkerName(host, path), FOREIGN_FILE);
  runRoutine(disk, calls.usingMadePath(top, real.split("/") as FileName[], create));
  // Sync twice, because the first sync may report an earlier write-back error of another process, as `sync -f` does.
  runRoutine(disk, calls.orElse(undefined, calls.syncFileSystem(top)));
  runRoutine(disk, calls.syncFileSystem(top));
}

export const STRAY_FILE_NAME = "left by a program" as FileName;

/**
 * Creates a stray file in the `nth` directory of the hidden trees, excluding stages and retained versions. Returns
 * its path, or null if there is no such directory.
 */
export function createStrayFile(disk: SimDisk, root: RootName, db: RootName, nth: number): string | null {
  const records = [...disk.tree(db)]
    .filter(([name]) => name.startsWith("history/") || name.endsWith(".new.state"))
    .map(([, entry]) => (entry.kind === "file" ? byteString(entry.bytes) : ""));
  // Avoid mounted volumes, because the invariants would blame the server for the write.
  const isOnVolume = (path: string): boolean => {
    const [realRoot, real] = disk.realPathOf(root, path);
    return disk.mountPoints(realRoot).some((mount) => `/${real}/`.startsWith(`${mount}/`));
  };
  const directories = [...disk.tree(root)].filter(([path, { kind }]) => {
    const tag = /(?:^|\/)\.tmp\.(?!old\.|foreign\.|probe\.)[^/]+\.([0-9a-z]+)(?:\/|$)/.exec(path)?.[1];
    if (isOnVolume(path)) return false;
    return kind === "directory" && tag !== undefined && !records.some((record) => record.includes(tag));
  });
  const [directory] = directories[nth % Math.max(1, directories.length)] ?? [];
  if (directory === undefined) return null;
  const [realRoot, real] = disk.realPathOf(root, directory);
  const top = runRoutine(disk, calls.root(realRoot));
  const create = (dir: Handle): StorageRoutine<void> => plantEntry(dir, STRAY_FILE_NAME, FOREIGN_FILE);
  const routine = calls.usingPath(top, real.split("/") as FileName[], create);
  return runRoutine(disk, calls.orElse(null, routine)) === null ? null : `${directory}/${STRAY_FILE_NAME}`;
}

/** Returns true if the last component of a path is the marker file of a foreign directory. */
export function isForeignMarker(path: string): boolean {
  return /(^|\/)of-n\d+-[^/]*$/.test(path);
}
