/**
 * An in-memory disk that implements the file-system port and loses unsynced data in a crash.
 *
 * Each file has durable content and a log of unsynced writes. Directory operations share one log for the whole disk.
 * `crash/power-loss.ts` decides which parts of these logs survive a power cut. Syncing a file does not make its directory entry
 * durable.
 *
 * As in Linux, a failed write-back marks the pages clean, so a later sync succeeds without storing them.
 * `state/writeback-errors.ts` models which handles see the error.
 */
import type { FileName, FileSystem, Handle, RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { createCrypto, type Crypto } from "../determinism/cached-crypto.ts";
import { createDiskCalls, type DiskCalls } from "./calls/file-system-calls.ts";
import {
  type CrashModel,
  type DirectoryOperation,
  type DiskImage,
  imageAfterPowerCut,
  type PowerCutLoss,
} from "./crash/power-loss.ts";
import { NO_WRITEBACK_ERRORS } from "./state/writeback-errors.ts";
import { type EntryDurability, listEntryDurability } from "./crash/durability.ts";
import { createDiskLog } from "./state/write-log.ts";
import { createMountTable, type MountOptions } from "./state/mounts.ts";
import {
  type RandomBelow,
  copyTree,
  descendants,
  type DirectoryNode,
  entryOf,
  type FileNode,
  filesBelow,
  type Inode,
  fileAfterPowerCut,
  sortedNames,
  type TreeEntry,
} from "./state/inodes.ts";
import { createSubtreeCache, nodeAt, type Subtree } from "./state/subtree-cache.ts";
import { withBitFlipped } from "./state/file-bytes.ts";
import { createSharedExtents } from "./state/shared-extents.ts";
import { linkedViewOf, realPathOf } from "./state/linked-view.ts";

export type { FaultHook, FileNameRule } from "./calls/file-system-calls.ts";
export type { CrashModel, DiskImage } from "./crash/power-loss.ts";
export type { RandomBelow, TreeEntry } from "./state/inodes.ts";

export type SimDisk = FileSystem &
  Omit<DiskCalls, "perform" | "handles" | "closeAllHandles"> & {
    /** Returns the root directory through which a handle was opened. */
    rootOf(handle: Handle): RootName | null;
    /** Returns a present path of an open file or directory, or null if it has none. This searches the whole disk. */
    pathOf(handle: Handle): string | null;
    /** The same for an inode. */
    pathOfNode(node: Inode): string | null;
    /** Returns the inode of an open file or directory, which callers must not modify. */
    nodeOf(handle: Handle): Inode | null;
    /** Returns the directory operations since the oldest unsynced one. */
    directoryLog(): readonly DirectoryOperation[];
    /** Calls `listener` after each power cut. */
    onPowerCut(listener: (loss: PowerCutLoss) => void): void;
    /** Returns the inode number of an open file. */
    inodeOf(handle: Handle): number | null;
    /** Returns the hard link count of an open file, or 0 if the handle is not a regular file. */
    linksOf(handle: Handle): number;
    /** Returns all currently visible entries below a root directory, keyed by path (`a/b`). */
    tree(root: RootName): ReadonlyMap<string, TreeEntry>;
    /** Returns the entry with this name in an open directory, or null if there is none. */
    entryAt(dir: Handle, name: FileName): TreeEntry | null;
    /** Lists all entries below a root directory, and whether each would survive a power cut. */
    listDurability(root: RootName): readonly EntryDurability[];
    roots(): readonly RootName[];
    /** Follows the links into a versions directory, as all methods that take a path do (`state/linked-view.ts`). */
    realPathOf(root: RootName, path: string): readonly [RootName, string];
    /**
     * Returns the subtree at a path, or null if the path is missing. The same object is returned until the subtree
     * changes.
     */
    subtree(root: RootName, path: string): Subtree | null;
    /** Lists a directory (`""` for the root) in byte order. Returns an empty list if the path is not a directory. */
    names(root: RootName, path: string): readonly FileName[];
    /** Durably creates a root directory, as the operator would. Renames and hard links cannot cross devices. */
    makeRoot(root: RootName, device?: number): void;
    /**
     * Cuts the power, which loses some unsynced changes and closes all handles. `how` overrides the disk's crash model.
     */
    crash(below: RandomBelow, how?: CrashModel): void;
    /**
     * Returns the image that a power cut would leave, without modifying the disk. `settle` decides the fate of each
     * file's unsynced data.
     */
    imageAfterCrash(
      below: RandomBelow,
      how: CrashModel,
      settle: (node: FileNode, below: RandomBelow) => FileNode,
    ): DiskImage;
    /** Returns the number of unsynced directory operations plus the number of files with unsynced changes. */
    unsynced(): number;
    /** Advances the change time of every file below a root directory. */
    touchFiles(root: RootName): void;
    /** Simulates a killed process: closes all handles and releases all locks, but loses no data. */
    kill(): void;
    /**
     * Evicts clean pages and per-file errors from the page cache, so that readers see the data that is really on the
     * disk.
     */
    dropCaches(): void;
    /** Returns a copy of all visible data, like a backup. */
    snapshot(): DiskImage;
    /** Replaces the disk's contents with `image`, or empties the disk if it is null. Closes all handles. */
    restore(image: DiskImage | null): void;
    /** Like `restore`, but also advances the disk's clock past every timestamp in the image. */
    continue(image: DiskImage): void;
    /**
     * Flips one bit, on disk and in the page cache, in the `nth` file whose path starts with `only`. Returns the path, or
     * null if no file matches. Rot also damages the clones of that data. `onDamaged` receives each damaged inode.
     */
    damage(
      root: RootName,
      nth: number,
      below: RandomBelow,
      how: "rot" | "edit",
      only?: string,
      onDamaged?: (inode: number) => void,
    ): string | null;
    /** Durably deletes a path, as another process would. Returns false if the path does not exist. */
    deleteTree(root: RootName, path: string, keepsLink?: boolean): boolean;
    /** Sets the times of a directory to now. Returns false if there is none at the path. */
    touchTree(root: RootName, path: string): boolean;
    /** Mounts a new volume at a path (see `state/mounts.ts`). Returns false if there is no file or directory at the path. */
    mount(root: RootName, path: string, options: MountOptions): boolean;
    /** Takes a shared lock on a directory for another program. Returns the function that releases it, or null. */
    lockTree(root: RootName, path: string): (() => void) | null;
    /** Unmounts all volumes. Returns false if none was mounted. */
    unmountAll(): boolean;
    /** Returns the mount points below a root directory, as paths like `/a/b`. */
    mountPoints(root: RootName): readonly string[];
    openHandles(): number;
  };

export function createSimDisk(model: CrashModel, crypto: Crypto = createCrypto()): SimDisk {
  const roots = new Map<RootName, DirectoryNode>();
  const log = createDiskLog();
  const mounts = createMountTable(log);
  const extents = createSharedExtents();
  const { handles, closeAllHandles, ...calls } = createDiskCalls(roots, log, crypto, mounts, extents);
  const subtreeAt = createSubtreeCache();
  let powerCutListener: ((loss: PowerCutLoss) => void) | null = null;

  const imageAfterCrash: SimDisk["imageAfterCrash"] = (below, how, settle) =>
    imageAfterPowerCut({ roots, operations: log.operations(), how, below, settle });

  /** Returns the inode at a path, or the root directory itself if the path is empty. */
  function lookUp(root: RootName, path = ""): Inode | null {
    const top = roots.get(root) ?? null;
    return top === null || path === "" ? top : nodeAt(top, path);
  }

  /** Returns the directory that has the last name of a path, and that name. */
  function lookUpParent(root: RootName, path: string): readonly [Inode | null, FileName] {
    const slash = path.lastIndexOf("/");
    return [lookUp(root, path.slice(0, Math.max(0, slash))), path.slice(slash + 1) as FileName];
  }

  function deleteEntry(root: RootName, path: string): boolean {
    const [[dir, name], node] = [lookUpParent(root, path), lookUp(root, path)];
    if (dir?.kind !== "directory" || node === null || node === dir) return false;
    log.applyEdits([{ dir, name, from: node, to: null }]);
    log.syncNames(dir);
    return true;
  }

  function filesIn(root: RootName): ReturnType<typeof filesBelow> {
    const top = linkedViewOf(roots, root);
    return top === undefined ? [] : filesBelow(top);
  }

  function crash(below: RandomBelow, how = model): void {
    closeAllHandles();
    mounts.clear();
    const loss = powerCutListener === null ? undefined : { operations: [], files: [] };
    const operations = log.operations();
    const survivingImage = imageAfterPowerCut({
      roots,
      operations,
      how,
      below,
      settle: fileAfterPowerCut,
      loss,
    });
    log.clear(0);
    for (const [root, dir] of survivingImage) roots.set(root, dir);
    if (loss !== undefined) powerCutListener?.(loss);
  }

  function pathOfNode(wanted: Inode | undefined): string | null {
    for (const [root, dir] of roots) if (dir === wanted) return root;
    for (const [root, dir] of roots) {
      const found = descendants(dir).find(({ node }) => node === wanted);
      if (found !== undefined) return `${root}/${found.path}`;
    }
    return null;
  }

  function restore(image: DiskImage | null): Inode[] {
    closeAllHandles();
    mounts.clear();
    const nodes: Inode[] = [];
    for (const [root, dir] of roots) {
      const from = image?.get(root);
      roots.set(root, from === undefined ? log.newDirectory(dir.device, null) : copyTree(from));
      for (const { node } of from === undefined ? [] : descendants(from)) nodes.push(node);
    }
    // Restored files keep their inode numbers, so allocate new numbers above the highest of them.
    log.clear(nodes.reduce((highest, { id }) => Math.max(highest, id), 0));
    return nodes;
  }

  return {
    ...calls,
    dropCaches() {
      for (const dir of roots.values())
        for (const { file } of filesBelow(dir))
          if (file.log.length === 0)
            Object.assign(file, { bytes: file.durable, errors: NO_WRITEBACK_ERRORS });
    },
    rootOf: (handle) => handles.get(handle)?.under ?? null,
    pathOf: (handle) => pathOfNode(handles.get(handle)?.node),
    pathOfNode,
    nodeOf: (handle) => handles.get(handle)?.node ?? null,
    directoryLog: log.operations,
    onPowerCut: (listener) => void (powerCutListener = listener),
    inodeOf: (handle) => handles.get(handle)?.node.id ?? null,
    linksOf(handle) {
      const node = handles.get(handle)?.node;
      return node?.kind === "file" ? node.links : 0;
    },
    crash,
    imageAfterCrash,
    unsynced() {
      const files = new Set<Inode>();
      for (const dir of roots.values())
        for (const { node } of descendants(dir))
          if (node.kind === "file" && (node.log.length > 0 || node.mode !== node.durableMode))
            files.add(node);
      return log.operations().filter(({ synced }) => !synced).length + files.size;
    },
    kill: closeAllHandles,
    tree(root) {
      const dir = linkedViewOf(roots, root);
      return new Map(
        dir === undefined ? [] : descendants(dir).map(({ path, node }) => [path, entryOf(node)]),
      );
    },
    entryAt(dir, name) {
      const node = handles.get(dir)?.node;
      const found = node?.kind === "directory" ? node.entries.get(name) : undefined;
      return found === undefined ? null : entryOf(found);
    },
    listDurability(root) {
      const dir = roots.get(root);
      return dir === undefined ? [] : listEntryDurability(dir, log.operations());
    },
    roots: () => [...roots.keys()],
    realPathOf: (root, path) => realPathOf(roots, root, path),
    subtree(root, path) {
      const [realRoot, real] = realPathOf(roots, root, path);
      const dir = roots.get(realRoot);
      return dir === undefined ? null : subtreeAt(dir, real);
    },
    names(root, path) {
      const top = linkedViewOf(roots, root);
      const node = top === undefined || path === "" ? top : nodeAt(top, path);
      return node?.kind === "directory" ? sortedNames(node) : [];
    },
    makeRoot(root, device = 1) {
      roots.set(root, log.newDirectory(device, null));
    },
    snapshot: () => new Map([...roots].map(([root, dir]) => [root, copyTree(dir)])),
    restore: (image) => void restore(image),
    touchFiles(root) {
      for (const { file } of filesIn(root)) log.touch(file, false);
    },
    continue(image) {
      const latest = restore(image).reduce(
        (time, node) => Math.max(time, node.changed, Math.ceil(node.modified)),
        0,
      );
      log.clear(0, latest);
    },
    damage(root, nth, below, how, only = "", onDamaged = () => {}) {
      const files = filesIn(root).filter(({ path, file }) => path.startsWith(only) && file.bytes.size > 0);
      const found = files[nth % Math.max(1, files.length)];
      if (found === undefined) return null;
      const { file } = found;
      const bit = below(file.bytes.size * 8);
      const all = [...roots.values()].flatMap((top) => filesBelow(top).map((each) => each.file));
      const sharing = how === "rot" ? extents.rot(file, bit, all) : [];
      if (sharing.length === 0) {
        file.bytes = withBitFlipped(file.bytes, bit);
        file.durable = withBitFlipped(file.durable, bit);
      }
      if (how === "edit") log.touch(file, true);
      for (const { id } of new Set([file, ...sharing])) onDamaged(id);
      return found.path;
    },
    deleteTree(root, path, keepsLink = false) {
      const [real, link] = [realPathOf(roots, root, path), lookUp(root, path)];
      if (link === null || real[0] === root || keepsLink) return deleteEntry(...real);
      // The operator deletes a link, with or without its tree.
      if (link.id % 2 === 0) deleteEntry(...real);
      return deleteEntry(root, path);
    },
    touchTree(root, path) {
      const tree = lookUp(...realPathOf(roots, root, path));
      if (tree?.kind === "directory") log.touch(tree, true);
      return tree?.kind === "directory";
    },
    mount(root, path, options) {
      const [dir, name] = lookUpParent(...realPathOf(roots, root, path));
      return dir?.kind === "directory" && mounts.add(dir, name, options);
    },
    lockTree(root, path) {
      const tree = lookUp(...realPathOf(roots, root, path));
      return tree?.kind === "directory" ? calls.readerLocks.hold(tree) : null;
    },
    unmountAll: () => mounts.clear(),
    mountPoints(root) {
      const top = roots.get(root);
      return top === undefined || mounts.isEmpty() ? [] : mounts.below(top);
    },
    openHandles: () => Array.from(handles.values()).filter((each) => !each.root).length,
  };
}
