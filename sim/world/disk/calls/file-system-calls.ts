/** Implements each call of the file-system port on a simulated disk, with the semantics and error codes of Linux. */
import { assert, unreachable } from "../../../../kernel/core/base/assert.ts";
import {
  type FileName,
  type FsCall,
  type FsCode,
  FsFailure,
  type FsValue,
  type Handle,
  mountPointFailure,
  type RootName,
} from "../../../../kernel/storage/io/syscall-types.ts";
import type { Crypto } from "../../determinism/cached-crypto.ts";
import { equalBytesFast } from "../../determinism/byte-interning.ts";
import { sampleErrorCount, withErrorReported } from "../state/writeback-errors.ts";
import { type DiskLog, syncFile } from "../state/write-log.ts";
import { performBatchCall, performBatchWrite, type StampQuality } from "./batch-calls.ts";
import { createSimVerifiedFiles } from "./verified-files.ts";
import { handleModifiedBy, type Mount, type MountTable } from "../state/mounts.ts";
import {
  type DirectoryNode,
  type FileNode,
  isWithin,
  type Inode,
  sortedNames,
  statOf,
} from "../state/inodes.ts";
import { sumBlocks } from "./weak-checksums.ts";
import { withSize, sliceOf, withWrite, FILE_CHUNK_BYTES } from "../state/file-bytes.ts";
import type { SharedExtents } from "../state/shared-extents.ts";
import { createReaderLocks, type ReaderLocks } from "../state/reader-locks.ts";

const LINKS_MAX = 65_000; // hard link limit of ext4
const PAGE_BYTES = 4096;
const TARGET_BYTES_MAX = 4095; // PATH_MAX minus the terminating NUL

/** The state of an open handle. `under` is the root directory through which it was opened. */
export type OpenHandle = {
  readonly node: Inode;
  readonly writable: boolean;
  /**
   * True if the file-system port owns the handle rather than a storage routine, as it does for root directories and
   * watches.
   */
  readonly root: boolean;
  readonly under: RootName;
  /** If true, opening a name below this handle refuses to cross a mount point by default. */
  readonly isConfined: boolean;
  /** The mounted volume that contains the file, or null if the file is on the disk itself. */
  readonly mount: Mount | null;
  /**
   * How many write-back errors this handle has already seen on its file (`fileErrors`) and on its file system
   * (`systemErrors`).
   */
  fileErrors: number;
  systemErrors: number;
};

type HandleOrigin = Pick<OpenHandle, "under" | "isConfined" | "mount">;
type OpenCall = Extract<FsCall, { readonly call: "open_directory" | "open_file" | "open_for_write" }>;

/** Simulates a partial write to a full disk: keeps only the first half of the data, rounded down to whole pages. */
function partialWrite<Write extends { readonly bytes: Uint8Array }>(call: Write): Write {
  const pages = Math.floor(call.bytes.length / PAGE_BYTES / 2);
  return { ...call, bytes: call.bytes.subarray(0, pages * PAGE_BYTES) };
}

/** How a file system compares and limits file names. */
export type FileNameRule = {
  /**
   * Normalises a name, for example by case. Names that fold equally are one file, listed under the name that created
   * it.
   */
  readonly fold: (name: FileName) => string;
  /** Maximum length of a name. Longer names fail with `name_too_long`. */
  readonly bytesMax: number;
};

/**
 * Runs before each call, and returns an error code to make the call fail. An exception propagates to the driver of the
 * storage routine.
 */
export type FaultHook = (call: FsCall) => FsCode | null;

export type DiskCalls = {
  readonly perform: (call: FsCall) => FsValue;
  readonly handles: ReadonlyMap<Handle, OpenHandle>;
  /** Closes all handles, releases all locks and forgets the verified-file cache, as the end of a process does. */
  readonly closeAllHandles: () => void;
  readonly setFaultHook: (hook: FaultHook | null) => void;
  /** Lets files share extents. By default, the calls for that fail with `unsupported`. */
  readonly enableCloning: (alignment?: number) => void;
  readonly setStampQuality: (quality: StampQuality) => void;
  /** Sets how file names are compared below a root directory. By default, names are compared byte by byte. */
  readonly setNames: (root: RootName, rule: FileNameRule) => void;
  /**
   * Simulates a transient write-back failure: unsynced data stays readable, but never reaches the disk. If
   * `isErrorConsumed` is true, another process then syncs the disk and consumes the error.
   */
  readonly loseWrites: (isErrorConsumed: boolean) => void;
  /** Returns true if the last write stored the same bytes that the file already had. */
  readonly hasRewritten: () => boolean;
  /** Returns true if the last call was a `clone_range` that succeeded. */
  readonly hasCloned: () => boolean;
  readonly readerLocks: ReaderLocks;
  readonly callCount: () => number;
  /** Describes the first call that tried to modify a mounted volume, or returns null. */
  readonly volumeWrite: () => string | null;
};

/** Returns the new name of a root directory that the operator has moved. Both names resolve to the same files. */
export function movedRootName(root: RootName): RootName {
  return `${root}${MOVED_SUFFIX}` as RootName;
}
const MOVED_SUFFIX = "-moved";

export function originalRootName(root: RootName): RootName {
  return root.endsWith(MOVED_SUFFIX)
    ? originalRootName(root.slice(0, -MOVED_SUFFIX.length) as RootName)
    : root;
}

export function createDiskCalls(
  roots: ReadonlyMap<RootName, DirectoryNode>,
  log: DiskLog,
  crypto: Crypto,
  mounts: MountTable,
  extents: SharedExtents,
): DiskCalls {
  const { newDirectory, touch, applyEdits } = log;
  const rootHandles = new Map<string, Handle>();
  const handles = new Map<Handle, OpenHandle>();
  const locks = new Map<Inode, Handle>();
  const readerLocks = createReaderLocks();
  const watches = new Map<Inode, Handle>();
  const verified = createSimVerifiedFiles(perform);
  let hook: FaultHook | null = null;
  const rules = new Map<RootName, FileNameRule>();
  let stampQuality: StampQuality | null = null;
  let canClone = false;
  let alignment = FILE_CHUNK_BYTES;
  let lastCloneCall = 0;
  let calls = 0;
  let volumeWrite: string | null = null;
  let handleCount = 2; // Handles start at 3, like file descriptors.
  /** Name of the call in progress, for error messages. */
  let current: FsCall["call"] = "checkpoint";

  function fail(code: FsCode): never {
    throw new FsFailure(code, current, code);
  }
  function handleState(handle: Handle): OpenHandle {
    return handles.get(handle) ?? fail("io");
  }
  function directory(handle: Handle): DirectoryNode {
    const { node } = handleState(handle);
    return node.kind === "directory" ? node : fail("not_a_directory");
  }
  function file(handle: Handle): FileNode {
    const { node } = handleState(handle);
    assert(node.kind !== "link", "a symbolic link is never opened");
    return node.kind === "file" ? node : fail("is_a_directory");
  }
  function writable(handle: Handle, code: FsCode): FileNode {
    const { node, writable } = handleState(handle);
    return writable && node.kind === "file" ? node : fail(code);
  }
  function existing(dir: Handle, name: FileName): Inode {
    return directory(dir).entries.get(name) ?? fail("missing");
  }
  function mountAt(dir: Handle, name: FileName): Mount | null {
    return mounts.isEmpty() ? null : mounts.at(directory(dir), name);
  }
  /** Resolves a name, crossing onto a mounted volume if the call's mount policy allows it. */
  function resolve(call: OpenCall): { readonly node: Inode; readonly origin: HandleOrigin } {
    const [node, parent] = [existing(call.dir, call.name), handleState(call.dir)];
    const mount = mountAt(call.dir, call.name);
    if (mount === null) return { node, origin: parent };
    const policy = call.call === "open_directory" ? call.mounts : undefined;
    if (policy === undefined ? parent.isConfined : policy === "stop")
      throw mountPointFailure(call.call, null);
    return { node: mount.volume, origin: { ...parent, mount } };
  }
  function checkVolume(call: FsCall): void {
    if (call.call === "rename" && handleState(call.fromDir).node !== handleState(call.toDir).node) {
      // Whole trees are only renamed within their base directory, or between it and its versions directory. Any other
      // rename would move a mount point into a different version.
      const isWhole = handleState(call.fromDir).under !== handleState(call.toDir).under;
      const moved = directory(call.fromDir).entries.get(call.from);
      if (!isWhole && moved?.kind === "directory" && mounts.below(moved).length > 0)
        volumeWrite ??= `rename of ${call.from}, which contains a mount point`;
    }
    const handle = handleModifiedBy(call);
    const mount = handle === null ? null : (handles.get(handle)?.mount ?? null);
    if (mount === null) return;
    volumeWrite ??= `${call.call}${"name" in call ? ` of ${call.name}` : ""} on the volume at ${mount.name}`;
    if (mount.isReadOnly) fail("read_only");
  }
  function directoryForNewEntry(dir: Handle, name: FileName): DirectoryNode {
    const node = directory(dir);
    if (node.entries.has(name)) return fail("exists");
    return node.removed ? fail("missing") : node;
  }
  let isRewritten = false;
  function write({ handle, offset, bytes: input }: Extract<FsCall, { readonly call: "write" }>): void {
    if (input.length === 0) return;
    const node = writable(handle, "io");
    const bytes = extents.unshared(crypto.shared(input));
    const end = offset + bytes.length;
    isRewritten = end <= node.bytes.size && equalBytesFast(sliceOf(node.bytes, offset, end), bytes);
    node.bytes = withWrite(node.bytes, offset, bytes);
    node.log.push({ kind: "write", offset, bytes });
    touch(node, true);
  }

  /**
   * Returns the existing entry name that is equivalent to `name` under the folding rule, or `name` itself if there is
   * none.
   */
  function storedName(dir: Handle, name: FileName): FileName {
    const rule = rules.get(handleState(dir).under);
    if (rule === undefined) return name;
    if (name.length > rule.bytesMax) return fail("name_too_long");
    const at = directory(dir);
    if (at.entries.has(name)) return name;
    return sortedNames(at).find((each) => rule.fold(each) === rule.fold(name)) ?? name;
  }
  function withStoredNames(call: FsCall): FsCall {
    if (call.call === "rename")
      return { ...call, from: storedName(call.fromDir, call.from), to: storedName(call.toDir, call.to) };
    return "name" in call ? { ...call, name: storedName(call.dir, call.name) } : call;
  }

  function perform(requested: FsCall): FsValue {
    calls += 1;
    current = requested.call;
    const call = rules.size === 0 ? requested : withStoredNames(requested);
    const fault = hook === null ? null : hook(call);
    if (fault !== null) {
      if (fault !== "unsupported") failSync(call);
      if (fault === "no_space" && call.call === "write") write(partialWrite(call));
      return fail(fault);
    }
    if (!mounts.isEmpty()) checkVolume(call);
    if (call.call === "unlink" || call.call === "remove_directory")
      readerLocks.observe(call, directory(call.dir));
    if (call.call === "rename") readerLocks.observe(call, directory(call.fromDir));
    if (call.call === "set_times") readerLocks.observe(call, handleState(call.handle).node);
    switch (call.call) {
      case "root": {
        const root = originalRootName(call.root);
        const key = call.isPinned ? root : `images ${root}`;
        const before = rootHandles.get(key);
        if (before !== undefined) return before;
        const origin = { under: root, isConfined: !call.isPinned, mount: null };
        const handle = open(roots.get(root) ?? fail("missing"), false, origin, true);
        rootHandles.set(key, handle);
        return handle;
      }
      case "cache_directory": {
        const handle = open(directory(call.dir), false, handleState(call.dir), true);
        return void rootHandles.set(`cached ${call.root} ${call.path.join("/")}`, handle);
      }
      case "find_directory": {
        const handle = rootHandles.get(`cached ${call.root} ${call.path.join("/")}`);
        let node: Inode | undefined = roots.get(call.root);
        for (const name of call.path) node = node?.kind === "directory" ? node.entries.get(name) : undefined;
        return handle !== undefined && handleState(handle).node === node ? handle : undefined;
      }
      case "open_directory":
      case "open_file":
      case "open_for_write": {
        const { node, origin } = resolve(call);
        if (call.call === "open_directory" && node.kind !== "directory") return fail("not_a_directory");
        if (node.kind === "link") return fail("is_a_link");
        const isWritable = call.call === "open_for_write";
        return isWritable && node.kind !== "file" ? fail("is_a_directory") : open(node, isWritable, origin);
      }
      case "create_file": {
        const dir = directoryForNewEntry(call.dir, call.name);
        const node = log.newFile(dir.device);
        applyEdits([{ dir, name: call.name, from: null, to: node }]);
        return open(node, true, handleState(call.dir));
      }
      case "close": {
        const { node, root } = handleState(call.handle);
        assert(!root, "root handles are never closed");
        handles.delete(call.handle);
        if (locks.get(node) === call.handle) locks.delete(node);
        return undefined;
      }
      case "stat":
        return { ...statOf(handleState(call.handle).node), ...(canClone && { alignment }) };
      case "stat_name":
        return statOf(mountAt(call.dir, call.name)?.volume ?? existing(call.dir, call.name));
      case "list":
        return sortedNames(directory(call.dir));
      case "list_mounts":
        return mounts.below(directory(call.dir));
      case "read":
        if (call.length === 0) return new Uint8Array(0); // An empty read makes no system call.
        return sliceOf(file(call.handle).bytes, call.offset, call.offset + call.length);
      case "write":
        return write(call);
      case "truncate": {
        const node = writable(call.handle, "unsupported");
        node.bytes = withSize(node.bytes, call.size);
        node.log.push({ kind: "truncate", size: call.size });
        touch(node, true);
        return undefined;
      }
      case "set_mode": {
        const { node } = handleState(call.handle);
        node.mode = call.mode & 0o7777;
        touch(node, false);
        return undefined;
      }
      case "set_times": {
        const { node } = handleState(call.handle);
        touch(node, false);
        node.modified = call.ms / 1_000;
        return undefined;
      }
      case "sync": {
        const { node } = handleState(call.handle);
        if (node.kind === "file") syncFile(node);
        if (node.kind === "directory") log.syncNames(node);
        return takeFileError(call.handle) ? fail("io") : undefined;
      }
      case "sync_file_system":
        syncAll(directory(call.dir).device);
        return takeFileSystemError(call.dir) ? fail("io") : undefined;
      case "watch": {
        const node = directory(call.dir);
        if (!watches.has(node)) watches.set(node, open(node, false, handleState(call.dir), true));
        return undefined;
      }
      case "take_watch": {
        const { node } = handleState(call.dir);
        const handle = watches.get(node);
        if (handle === undefined) return undefined;
        watches.delete(node);
        handles.set(handle, { ...handleState(handle), root: false });
        return handle;
      }
      case "check_written":
        return takeFileError(call.handle) ? fail("io") : undefined;
      case "make_directory": {
        const dir = directoryForNewEntry(call.dir, call.name);
        applyEdits([{ dir, name: call.name, from: null, to: newDirectory(dir.device, dir) }]);
        return undefined;
      }
      case "link": {
        const { node } = handleState(call.handle);
        if (node.device !== directory(call.dir).device) return fail("other_device");
        if (handleState(call.handle).mount !== handleState(call.dir).mount) return fail("other_device");
        const dir = directoryForNewEntry(call.dir, call.name);
        if (node.kind !== "file") return fail("not_permitted");
        if (node.links === 0) return fail("missing");
        if (node.links >= LINKS_MAX) return fail("too_many_links");
        verified.keepRecord(node, () => touch(node, false));
        applyEdits([{ dir, name: call.name, from: null, to: node }]);
        return undefined;
      }
      case "make_link": {
        if (call.target.length === 0) return fail("missing");
        if (call.target.length > TARGET_BYTES_MAX) return fail("name_too_long");
        const dir = directoryForNewEntry(call.dir, call.name);
        applyEdits([{ dir, name: call.name, from: null, to: log.newLink(dir.device, call.target) }]);
        return undefined;
      }
      case "read_link": {
        const node = existing(call.dir, call.name);
        return node.kind === "link" ? node.target : fail("unsupported");
      }
      case "rename": {
        const fromDir = directory(call.fromDir);
        const toDir = directory(call.toDir);
        if (fromDir.device !== toDir.device) return fail("other_device");
        if (handleState(call.fromDir).mount !== handleState(call.toDir).mount) return fail("other_device");
        const from = fromDir.entries.get(call.from) ?? fail("missing");
        const to = toDir.entries.get(call.to) ?? null;
        if (to !== null && call.mode === "keep") return fail("exists");
        if (to === null && call.mode === "exchange") return fail("missing");
        if (isWithin(toDir, from)) return fail("unsupported");
        if (to !== null && isWithin(fromDir, to))
          return fail(call.mode === "exchange" ? "unsupported" : "exists");
        if (toDir.removed) return fail("missing");
        if (from === to) return undefined;
        if (to !== null && call.mode === "replace") {
          if (from.kind === "directory" && to.kind !== "directory") return fail("not_a_directory");
          if (from.kind !== "directory" && to.kind === "directory") return fail("is_a_directory");
          if (to.kind === "directory" && to.entries.size > 0) return fail("exists");
        }
        if ((mountAt(call.fromDir, call.from) ?? mountAt(call.toDir, call.to)) !== null) return fail("busy");
        if (call.keepsRecord === true) verified.keepRecord(from, () => touch(from, false));
        else touch(from, false);
        if (to !== null) touch(to, false);
        applyEdits([
          { dir: fromDir, name: call.from, from, to: call.mode === "exchange" ? to : null },
          { dir: toDir, name: call.to, from: to, to: from },
        ]);
        return undefined;
      }
      case "unlink": {
        const from = existing(call.dir, call.name);
        if (from.kind === "directory") return fail("is_a_directory");
        if (mountAt(call.dir, call.name) !== null) return fail("busy");
        if (handleState(call.dir).isConfined) verified.keepRecord(from, () => touch(from, false));
        else touch(from, false);
        applyEdits([{ dir: directory(call.dir), name: call.name, from, to: null }]);
        return undefined;
      }
      case "remove_directory": {
        const from = existing(call.dir, call.name);
        if (from.kind !== "directory") return fail("not_a_directory");
        if (mountAt(call.dir, call.name) !== null) return fail("busy");
        if (from.entries.size > 0) return fail("exists");
        touch(from, false);
        applyEdits([{ dir: directory(call.dir), name: call.name, from, to: null }]);
        return undefined;
      }
      case "lock": {
        const { node } = handleState(call.handle);
        const holder = locks.get(node);
        if ((holder !== undefined && holder !== call.handle) || readerLocks.isHeld(node)) return fail("busy");
        locks.set(node, call.handle);
        return undefined;
      }
      case "digest_blocks": {
        const { offset, length, blockBytes } = call;
        if (length === 0) return new Uint8Array(0);
        const { bytes } = file(call.handle);
        if (offset + length > bytes.size) return fail("io");
        const hashes = new Uint8Array(Math.ceil(length / blockBytes) * 32);
        for (let at = 0; at < length; at += blockBytes) {
          const block = sliceOf(bytes, offset + at, offset + Math.min(at + blockBytes, length));
          hashes.set(crypto.digestBytes("blake2b/256", block), (at / blockBytes) * 32);
        }
        return hashes;
      }
      case "sum_blocks": {
        if (call.length === 0) return new Uint8Array(0);
        const { bytes } = file(call.handle);
        if (call.offset + call.length > bytes.size) return fail("io");
        return sumBlocks(sliceOf(bytes, call.offset, call.offset + call.length), call.blockBytes);
      }
      case "digest":
        return crypto.digestBytes(call.algorithm, call.bytes);
      case "stat_names":
      case "digest_names":
      case "read_names":
        return performBatchCall(call, perform, { now: log.now(), quality: stampQuality });
      case "digest_ranges":
      case "write_names":
      case "set_times_names":
        return performBatchWrite(call, perform);
      case "inspect_names":
      case "find_modified":
      case "link_names":
      case "record_verified":
      case "export_verified":
      case "import_verified":
        return verified.perform(call);
      case "clone_range": {
        const [target, source] = [writable(call.handle, "io"), file(call.source)];
        if (!canClone) return fail("unsupported");
        if (target.device !== source.device) return fail("other_device");
        if (!extents.clone(target, call.offset, source, call.sourceOffset, call.length, alignment))
          fail("unsupported");
        lastCloneCall = calls;
        return touch(target, true);
      }
      case "list_shared": {
        const node = canClone ? file(call.handle) : fail("unsupported");
        const files = [...allNodes(node.device)].filter((each) => each.kind === "file");
        return extents.list(
          node,
          call.offset,
          call.length,
          files.filter(({ links }) => links > 0),
        );
      }
      case "checkpoint":
        return undefined;
      default:
        return unreachable(call);
    }
  }

  /**
   * Loses the unsynced data, because a failed sync has attempted write-back. This does not apply to an `unsupported`
   * sync.
   */
  function failSync(call: FsCall): void {
    if (call.call === "sync") {
      log.loseWrites(handleState(call.handle).node);
      takeFileError(call.handle);
    }
    if (call.call === "sync_file_system") {
      loseAllWrites(handleState(call.dir).node.device);
      takeFileSystemError(call.dir);
    }
  }
  function open(
    node: Inode,
    writable: boolean,
    { under, isConfined, mount }: HandleOrigin,
    root = false,
  ): Handle {
    handleCount += 1;
    const handle = handleCount as Handle;
    const fileErrors = node.kind === "file" ? sampleErrorCount(node.errors) : 0;
    const systemErrors = sampleErrorCount(log.errorsOf(node.device));
    handles.set(handle, { node, writable, root, under, isConfined, mount, fileErrors, systemErrors });
    return handle;
  }
  /**
   * Returns true if the file has a write-back error that this handle has not seen. Each error is reported only once.
   */
  function takeFileError(handle: Handle): boolean {
    const state = handleState(handle);
    if (state.node.kind !== "file" || state.node.errors.count === state.fileErrors) return false;
    state.node.errors = withErrorReported(state.node.errors);
    state.fileErrors = state.node.errors.count;
    return true;
  }
  /**
   * Returns true if the file system has a write-back error that this handle has not seen. Each error is reported only
   * once.
   */
  function takeFileSystemError(handle: Handle): boolean {
    const state = handleState(handle);
    const { device } = state.node;
    const { count } = log.errorsOf(device);
    if (count === state.systemErrors) return false;
    log.markErrorReported(device);
    state.systemErrors = count;
    return true;
  }
  function syncAll(device: number): void {
    for (const node of allNodes(device)) if (node.kind === "file") syncFile(node);
    log.syncAllNames(device);
  }
  function loseAllWrites(device: number): void {
    for (const node of allNodes(device)) log.loseWrites(node);
  }
  function allNodes(device: number): ReadonlySet<Inode> {
    const found = new Set<Inode>();
    const add = (node: Inode | null): void => {
      if (node === null || found.has(node) || node.device !== device) return;
      found.add(node);
      if (node.kind === "directory") walk.push(node);
    };
    const walk: DirectoryNode[] = [];
    for (const node of roots.values()) add(node);
    for (const { node } of handles.values()) add(node);
    // Include deleted files that the log of unsynced directory operations still refers to, because a crash may bring
    // them back.
    for (const { edits } of log.operations())
      for (const { from, to } of edits) {
        add(from);
        add(to);
      }
    for (let dir = walk.pop(); dir !== undefined; dir = walk.pop())
      for (const node of [...dir.entries.values(), ...dir.base.values()]) add(node);
    return found;
  }

  return {
    perform,
    handles,
    closeAllHandles() {
      handles.clear();
      rootHandles.clear();
      locks.clear();
      watches.clear();
      verified.clear();
    },
    setFaultHook(next) {
      hook = next;
    },
    enableCloning: (bytes = alignment) => void ([canClone, alignment] = [true, bytes]),
    setStampQuality: (quality) => void (stampQuality = quality),
    setNames(root, rule) {
      rules.set(root, rule);
    },
    hasRewritten: () => isRewritten,
    hasCloned: () => lastCloneCall === calls,
    loseWrites(isErrorConsumed) {
      for (const device of new Set(Array.from(roots.values(), (root) => root.device))) {
        loseAllWrites(device);
        if (!isErrorConsumed) continue;
        syncAll(device);
        log.markErrorReported(device);
      }
    },
    readerLocks,
    callCount: () => calls,
    volumeWrite: () => volumeWrite,
  };
}
