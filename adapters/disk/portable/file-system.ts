/**
 * Implements the file-system port on `node:fs` alone, for clients on systems where the native bindings do not load.
 *
 * Node.js has no `openat`, and Windows cannot hold a directory open, so a directory handle is only a path. Every
 * component is still checked with `lstat` when it is opened, which keeps the symbolic links of a tree from being
 * followed. Some guarantees are weaker than those of the native adapter, so a server must not use this one.
 */
import * as fs from "node:fs";
import { assert, unreachable } from "../../../kernel/core/base/assert.ts";
import { type ByteString, byteStringOfText } from "../../../kernel/core/base/text.ts";
import {
  type FileName,
  type FsCall,
  FsFailure,
  type FsValue,
  type Handle,
  type PathNode,
  type RootName,
} from "../../../kernel/storage/io/syscall-types.ts";
import { createBlake2b } from "../../crypto/primitives/blake2b.ts";
import { closeQuietly, ErrnoError, osErrorName } from "../../process/io/os-error.ts";
import { IS_WINDOWS } from "../../process/platform.ts";
import { codeOfErrno } from "../linux/errno.ts";
import type { TimestampTrust } from "../linux/file-system-types.ts";
import { createBatchCallHandler } from "../port/batch-calls.ts";
import { createContentCallHandler, isContentCall, READ_BUFFER_BYTES } from "../port/content-calls.ts";
import type { RealFileSystem } from "../port/file-system.ts";
import * as entries from "./entry-calls.ts";
import { childPath, fsPath, newChildPath, renamedPath } from "./local-paths.ts";
import { checkNoCycle, followOutsideLink } from "./outside-links.ts";
import { BIGINT, createStatView, fileStatOf, timestampTrustAt } from "./stat.ts";

/** A file's handle is its descriptor. Directory handles are numbered from here, above any descriptor. */
const FIRST_DIRECTORY_HANDLE = 2 ** 30;

/** An open file or directory. Its `PathNode` is the location that error messages show. */
type OpenEntry = { readonly parent: OpenEntry | null; readonly name: ByteString; path: ByteString };

/**
 * @param onRead  called with the buffer that each `read` allocates
 * @param copiesOutsideLinks  if true, calls that only read see the targets of links that leave their root
 */
export async function createPortableFileSystem(
  onRead: (buffer: ArrayBuffer) => void = () => {},
  copiesOutsideLinks = false,
): Promise<RealFileSystem> {
  const blake2b = await createBlake2b();
  const opened = new Map<number, OpenEntry>();
  const roots = new Map<RootName, Handle>();
  const trustByDevice = new Map<number, TimestampTrust>();
  let nextDirectory = FIRST_DIRECTORY_HANDLE;
  let latest: fs.BigIntStats;

  const buffer = Buffer.alloc(READ_BUFFER_BYTES);
  const performContentCall = createContentCallHandler(blake2b, buffer, onRead);
  const performBatchCall = createBatchCallHandler(blake2b, buffer, {
    lastStat: createStatView(() => latest),
    loadStatAt: (dir, name) => void (latest = fs.lstatSync(fsPath(readPathAt(dir, name)), BIGINT)),
    loadStatByFd: (handle) => void (latest = stat(handle)),
    open: (dir, name) => entries.openFile(readPathAt(dir, name), fs.constants.O_RDONLY),
    hasCrossedMount: () => false,
    timestampTrust(dir, device) {
      if (IS_WINDOWS) return timestampTrustAt(entryOf(dir).path);
      const trust = trustByDevice.get(device) ?? timestampTrustAt(entryOf(dir).path);
      trustByDevice.set(device, trust);
      return trust;
    },
  });

  function entryOf(handle: number): OpenEntry {
    const entry = opened.get(handle);
    assert(entry !== undefined, "a routine uses only open handles");
    return entry;
  }

  const isDirectory = (handle: number): boolean => handle >= FIRST_DIRECTORY_HANDLE;
  const pathAt = (dir: number, name: string): ByteString => childPath(entryOf(dir).path, name);
  const readPathAt = (dir: number, name: string): ByteString =>
    copiesOutsideLinks ? followOutsideLink(entryOf(dir), name) : pathAt(dir, name);
  const newPathAt = (dir: number, name: string): ByteString => newChildPath(entryOf(dir).path, name);

  function stat(handle: number): fs.BigIntStats {
    return isDirectory(handle)
      ? fs.lstatSync(fsPath(entryOf(handle).path), BIGINT)
      : fs.fstatSync(handle, BIGINT);
  }

  function register(
    handle: number,
    { dir, name }: { readonly dir: Handle; readonly name: FileName },
    path = pathAt(dir, name),
  ): Handle {
    opened.set(handle, { parent: entryOf(dir), name, path });
    return handle as Handle;
  }

  /** Pinning a root resolves its symbolic links once, so a link that is switched later has no effect. */
  function openRoot(root: RootName, resolvesAgain: boolean): Handle {
    const known = roots.get(root);
    if (known !== undefined && !resolvesAgain) return known;
    const path = entries.resolveDirectory(root);
    if (known !== undefined && entryOf(known).path === path) return known;
    const handle = nextDirectory++ as Handle;
    opened.set(handle, { parent: null, name: byteStringOfText(root), path });
    roots.set(root, handle);
    return handle;
  }

  function rename({ fromDir, from, toDir, to, mode }: Extract<FsCall, { call: "rename" }>): void {
    const [source, target] = [pathAt(fromDir, from), newPathAt(toDir, to)];
    entries.rename(source, target, mode);
    for (const entry of opened.values()) entry.path = renamedPath(entry.path, source, target);
  }

  /** Calls `use` with a descriptor through which the metadata of an open file or directory can be changed or synced. */
  function withDescriptor(handle: Handle, use: (fd: number) => void): void {
    if (!IS_WINDOWS && !isDirectory(handle)) return use(handle);
    // Windows requires write access for these calls.
    const fd = fs.openSync(fsPath(entryOf(handle).path), IS_WINDOWS ? "r+" : "r");
    try {
      use(fd);
    } finally {
      closeQuietly(fd);
    }
  }

  function perform(call: FsCall): FsValue {
    if (isContentCall(call)) return performContentCall(call);
    switch (call.call) {
      case "root":
        return openRoot(call.root, !call.isPinned || call.repins === true);
      case "open_directory": {
        const path = readPathAt(call.dir, call.name);
        entries.checkDirectory(path);
        if (path !== pathAt(call.dir, call.name)) checkNoCycle(entryOf(call.dir), path);
        return register(nextDirectory++, call, path);
      }
      case "open_file":
        return register(entries.openFile(readPathAt(call.dir, call.name), fs.constants.O_RDONLY), call);
      case "open_for_write":
        return register(entries.openFile(pathAt(call.dir, call.name), fs.constants.O_RDWR), call);
      case "create_file":
        return register(entries.createFile(newPathAt(call.dir, call.name)), call);
      case "close":
        opened.delete(call.handle);
        return isDirectory(call.handle) ? undefined : fs.closeSync(call.handle);
      case "stat":
        return fileStatOf(stat(call.handle));
      case "stat_name":
        return fileStatOf(fs.lstatSync(fsPath(readPathAt(call.dir, call.name)), BIGINT));
      case "list":
        return (fs.readdirSync(fsPath(entryOf(call.dir).path), "latin1") as FileName[]).toSorted((a, b) =>
          a < b ? -1 : 1,
        );
      case "set_mode":
        return withDescriptor(call.handle, (fd) => entries.setMode(fd, call.mode));
      case "set_times":
        return withDescriptor(call.handle, (fd) => fs.futimesSync(fd, new Date(call.ms), new Date(call.ms)));
      case "sync":
        // Windows documents no way to sync a directory. NTFS journals its entries.
        return IS_WINDOWS && isDirectory(call.handle) ? undefined : withDescriptor(call.handle, fs.fsyncSync);
      case "make_directory":
        return entries.makeDirectory(newPathAt(call.dir, call.name));
      case "link":
        return fs.linkSync(fsPath(entryOf(call.handle).path), fsPath(newPathAt(call.dir, call.name)));
      case "make_link":
        return entries.makeLink(newPathAt(call.dir, call.name), call.target, call.isDirectory === true);
      case "read_link":
        return entries.readLink(pathAt(call.dir, call.name));
      case "rename":
        return rename(call);
      case "unlink":
        return entries.unlink(pathAt(call.dir, call.name));
      case "remove_directory":
        return entries.removeDirectory(pathAt(call.dir, call.name));
      case "stat_names":
      case "digest_names":
      case "read_names":
        return performBatchCall(call, false);
      case "list_mounts":
        return [];
      case "sync_file_system":
      case "lock":
      case "digest_ranges":
      case "write_names":
      case "set_times_names":
      case "inspect_names":
      case "find_modified":
      case "link_names":
      case "record_verified":
      case "clone_range":
      case "list_shared":
      case "export_verified":
      case "import_verified":
        throw new ErrnoError("ENOTSUP");
      case "cache_directory":
      case "find_directory":
      case "watch":
      case "take_watch":
      case "check_written": // Without `sync_file_system`, each file's own `sync` has reported its errors.
      case "checkpoint":
        return undefined;
      default:
        return unreachable(call);
    }
  }

  function locationOf(call: FsCall): PathNode | null {
    if (call.call === "rename") return { parent: opened.get(call.fromDir) ?? null, name: call.from };
    if ("name" in call) return { parent: opened.get(call.dir) ?? null, name: call.name };
    if ("dir" in call) return opened.get(call.dir) ?? null;
    return "handle" in call ? (opened.get(call.handle) ?? null) : null;
  }

  return {
    perform(call) {
      try {
        return perform(call);
      } catch (error) {
        const errno = osErrorName(error);
        if (errno === null) throw error;
        throw new FsFailure(codeOfErrno(errno), call.call, errno, locationOf(call));
      }
    },
    // Directories hold no descriptors.
    onIdle() {},
    closeRoots() {},
  };
}
