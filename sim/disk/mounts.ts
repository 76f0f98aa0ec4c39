/**
 * Mount points of a simulated disk.
 *
 * A mount covers one name in one directory, as in Linux: it moves when an ancestor is renamed, and the name itself can be neither
 * removed nor renamed. Mounts survive the end of a process, but not a power cut. The covered entry stays in its directory, so the
 * oracle's view of a disk is what the server itself has stored.
 */
import type { FileName, FsCall, Handle } from "../../kernel/storage/call.ts";
import { type ByteString, bytesOf } from "../../kernel/text.ts";
import { fileBytesOf } from "./file-bytes.ts";
import type { DiskLog } from "./log.ts";
import type { DirectoryNode, FileNode, Node } from "./node.ts";

export type MountOptions = {
  /** A bind mount has the device number of the file system that it is mounted in. */
  readonly isBind: boolean;
  readonly isReadOnly: boolean;
};

export type Mount = MountOptions & {
  readonly dir: DirectoryNode;
  readonly name: FileName;
  /** The root of the volume: a file if the covered entry is one. */
  readonly volume: Node;
};

export type MountTable = {
  /** Mounts a new volume. False if the name is missing, a symbolic link, or a mount point already. */
  add(dir: DirectoryNode, name: FileName, options: MountOptions): boolean;
  /** Unmounts everything. False if nothing was mounted. */
  clear(): boolean;
  isEmpty(): boolean;
  at(dir: DirectoryNode, name: FileName): Mount | null;
  /** As the call `list_mounts`. */
  below(top: DirectoryNode): readonly ByteString[];
};

const VOLUME_DEVICE = 99;
const VOLUME_BYTES = bytesOf("data of a volume" as ByteString);

export function createMountTable(log: DiskLog): MountTable {
  let mounts: Mount[] = [];

  const at = (dir: DirectoryNode, name: FileName): Mount | null =>
    mounts.find((each) => each.dir === dir && each.name === name) ?? null;

  function newFile(device: number): FileNode {
    const bytes = fileBytesOf(VOLUME_BYTES);
    return { ...log.newFile(device), bytes, durable: bytes, links: 1 };
  }

  /** `upload`, `uploads/upload`, and a file with each name of the covered directory. */
  function newDirectory(device: number, covered: DirectoryNode): DirectoryNode {
    const top = log.newDirectory(device, null);
    const inner = log.newDirectory(device, top);
    for (const name of covered.entries.keys()) top.entries.set(name, newFile(device));
    for (const dir of [top, inner]) dir.entries.set("upload" as FileName, newFile(device));
    top.entries.set("uploads" as FileName, inner);
    return top;
  }

  return {
    add(dir, name, options) {
      const covered = dir.entries.get(name);
      if (covered === undefined || covered.kind === "link" || at(dir, name) !== null) return false;
      const device = options.isBind ? dir.device : VOLUME_DEVICE;
      const volume = covered.kind === "file" ? newFile(device) : newDirectory(device, covered);
      mounts.push({ ...options, dir, name, volume });
      return true;
    },
    clear() {
      const hadMounts = mounts.length > 0;
      mounts = [];
      return hadMounts;
    },
    isEmpty: () => mounts.length === 0,
    at,
    below(top) {
      const paths = mounts.flatMap(({ dir, name }) => pathFrom(top, dir, `/${name}`) ?? []);
      const outermost = paths.filter((path) => !paths.some((other) => path.startsWith(`${other}/`)));
      return outermost.toSorted((a, b) => (a < b ? -1 : 1)) as ByteString[];
    },
  };
}

/** Prefixes `rest` with the path from `top` to `dir`. Null if `dir` is not below `top`. */
function pathFrom(top: DirectoryNode, dir: DirectoryNode, rest: string): string | null {
  if (dir === top) return rest;
  const [name] = [...(dir.parent?.entries ?? [])].find(([, node]) => node === dir) ?? [];
  return dir.parent === null || name === undefined ? null : pathFrom(top, dir.parent, `/${name}${rest}`);
}

/** The open file or directory that a call modifies; null if it only reads. */
export function modifiedBy(call: FsCall): Handle | null {
  switch (call.call) {
    case "write":
    case "truncate":
    case "set_mode":
    case "set_times":
      return call.handle;
    case "create_file":
    case "make_directory":
    case "make_link":
    case "link":
    case "unlink":
    case "remove_directory":
      return call.dir;
    case "rename":
      return call.fromDir;
    default:
      return null;
  }
}
