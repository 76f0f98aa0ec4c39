/**
 * Mount points of a simulated disk.
 *
 * As in Linux, a mount covers one name in one directory. It moves when an ancestor is renamed, and the name itself can
 * be neither removed nor renamed. Mounts survive a process exit, but not a power cut. The covered entry stays in its
 * directory, so the model sees only the data that the server itself stored.
 */
import type { FileName, FsCall, Handle } from "../../../../kernel/storage/io/syscall-types.ts";
import { type ByteString, bytesOf } from "../../../../kernel/core/base/text.ts";
import { fileBytesOf } from "./file-bytes.ts";
import type { DiskLog } from "./write-log.ts";
import type { DirectoryNode, FileNode, Inode } from "./inodes.ts";

export type MountOptions = {
  /** True for a bind mount, which has the same device number as the surrounding file system. */
  readonly isBind: boolean;
  readonly isReadOnly: boolean;
};

export type Mount = MountOptions & {
  readonly dir: DirectoryNode;
  readonly name: FileName;
  /** The root of the mounted volume. It is a file if the mount point is a file. */
  readonly volume: Inode;
};

export type MountTable = {
  /** Mounts a new volume. Returns false if the name is missing, is a symbolic link, or is already a mount point. */
  add(dir: DirectoryNode, name: FileName, options: MountOptions): boolean;
  /** Unmounts all volumes. Returns false if none was mounted. */
  clear(): boolean;
  isEmpty(): boolean;
  at(dir: DirectoryNode, name: FileName): Mount | null;
  /** Returns the sorted paths of the outermost mount points below `top`, like the `list_mounts` call. */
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

  /**
   * Creates the root directory of a mounted volume. It contains the files `upload` and `uploads/upload`, and a file for
   * each name in the directory that it hides.
   */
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

/** Prefixes `suffix` with the path from `top` to `dir`. Returns null if `dir` is not below `top`. */
function pathFrom(top: DirectoryNode, dir: DirectoryNode, suffix: string): string | null {
  if (dir === top) return suffix;
  const [name] = [...(dir.parent?.entries ?? [])].find(([, node]) => node === dir) ?? [];
  return dir.parent === null || name === undefined ? null : pathFrom(top, dir.parent, `/${name}${suffix}`);
}

/** Returns the handle of the file or directory that a call modifies, or null if the call only reads. */
export function handleModifiedBy(call: FsCall): Handle | null {
  switch (call.call) {
    case "write":
    case "clone_range":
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
