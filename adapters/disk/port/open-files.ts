/**
 * Opens files for the file-system port, and records the parent directory and name of each descriptor. These records let
 * every error report a full path, and are used to enforce the port's `MountPolicy`.
 */
import {
  type FileName,
  type FsCall,
  type PathNode,
  mountPointFailure,
} from "../../../kernel/storage/io/syscall-types.ts";
import { byteStringOfText } from "../../../kernel/core/base/text.ts";
import { closeQuietly, osErrorName } from "../../process/io/os-error.ts";
import { openat } from "../../process/libc.ts";
import type { MountGuard } from "../linux/mount-guard.ts";

type OpenCall = Extract<FsCall, { readonly call: "open_directory" | "open_file" | "open_for_write" }>;

/**
 * The location of a descriptor. `isConfined` is true in or below a directory of images, where opens must not cross
 * mount points.
 */
type DescriptorOrigin = PathNode & { readonly isConfined: boolean };

export function createOpenFiles(guard: MountGuard) {
  const origins = new Map<number, DescriptorOrigin>();
  let freshFd: number | null = null;

  const isConfined = (dir: number): boolean => origins.get(dir)?.isConfined === true;

  /** Registers a descriptor that was opened as `name` in `dir`. */
  function add(fd: number, dir: number, name: FileName): void {
    const parent = origins.get(dir) ?? null;
    origins.set(fd, { parent, name, isConfined: parent?.isConfined === true });
  }

  function openGuarded(call: OpenCall, flags: number, isStrict: boolean): number {
    const { dir, name } = call;
    const isDirectory = call.call === "open_directory";
    if (isDirectory && guard.isMountPoint(dir, name)) throw mountPointFailure(call.call, locationOf(call));
    let fd = -1;
    try {
      fd = openat(dir, name, flags, 0);
      if (guard.hasCrossed(dir, name, fd, isStrict)) throw mountPointFailure(call.call, locationOf(call));
    } catch (error) {
      if (fd >= 0) closeQuietly(fd);
      // The open may have failed because an unreadable or read-only file is mounted on this name. If so, report the
      // mount point as the cause.
      else if (!isDirectory && osErrorName(error) !== "ENOENT" && guard.isMountPoint(dir, name))
        throw mountPointFailure(call.call, locationOf(call));
      throw error;
    }
    freshFd = fd;
    return fd;
  }

  function locationOf(call: FsCall): PathNode | null {
    if (call.call === "root")
      return call.isPinned ? null : { parent: null, name: byteStringOfText(call.root) };
    if (call.call === "rename") return { parent: origins.get(call.fromDir) ?? null, name: call.from };
    if ("name" in call) return { parent: origins.get(call.dir) ?? null, name: call.name };
    if ("dir" in call) return origins.get(call.dir) ?? null;
    return "handle" in call ? (origins.get(call.handle) ?? null) : null;
  }

  return {
    addRoot: (fd: number, root: string, confined: boolean) =>
      void origins.set(fd, { parent: null, name: byteStringOfText(root), isConfined: confined }),
    add,
    forget: (fd: number) => void origins.delete(fd),
    isConfined,
    /**
     * Opens a directory entry. Throws `mountPointFailure` if the entry is a mount point and the call's `MountPolicy`
     * forbids crossing it.
     */
    open(call: OpenCall, flags: number): number {
      const policy = call.call === "open_directory" ? call.mounts : undefined;
      const isGuarded = policy === undefined ? isConfined(call.dir) : policy === "stop";
      const fd = isGuarded
        ? openGuarded(call, flags, policy === "stop")
        : openat(call.dir, call.name, flags, 0);
      add(fd, call.dir, call.name);
      return fd;
    },
    /**
     * Returns true if the previous call opened `fd`, in which case `lastStat` still holds its status. It returns true at
     * most once per open.
     */
    takeFreshStatus(fd: number | null): boolean {
      const isFresh = fd !== null && fd === freshFd;
      freshFd = null;
      return isFresh;
    },
    locationOf,
  };
}
