/**
 * A disk in memory that loses what was not synced, behind the same port as real descriptors.
 *
 * A file has durable bytes and a log of unsynced writes; changes of names have one log for the whole disk. What of both a
 * power cut leaves is in `disk-cut.ts`. A sync of a file does not promise its name. Write-back that fails cleans the pages,
 * so that a later sync promises nothing of them, and each error is told as Linux does it (`disk-errors.ts`).
 */
import type { FileName, FileSystem, Handle, RootName } from "../../kernel/storage/call.ts";
import { createCrypto, type Crypto } from "../digest/crypto.ts";
import { createDiskCalls, type FaultHook, type NameRule } from "./calls.ts";
import { type CrashModel, type DiskImage, leftByCut } from "./cut.ts";
import { NO_ERRORS } from "./errors.ts";
import { type Layer, layersOf } from "./layers.ts";
import { createDiskLog } from "./log.ts";
import { createMountTable, type MountOptions } from "./mounts.ts";
import {
  type Below,
  copyTree,
  descendants,
  type DirectoryNode,
  entryOf,
  type FileNode,
  filesBelow,
  type Node,
  settledFile,
  sortedNames,
  type TreeEntry,
} from "./node.ts";
import { createLooks, nodeAt, type Subtree } from "./trees.ts";
import { withBitFlipped } from "./file-bytes.ts";

export type { FaultHook, NameRule } from "./calls.ts";
export type { CrashModel, DiskImage } from "./cut.ts";
export type { Below, TreeEntry } from "./node.ts";

export type SimDisk = FileSystem & {
  /** The root by which an open handle was reached. */
  rootOf(handle: Handle): RootName | null;
  /** The number that an open file has as long as it lives. */
  inodeOf(handle: Handle): number | null;
  /** How many names a file has that is open; 0 for what is none. */
  linksOf(handle: Handle): number;
  /** Whether the last write has left the bytes of its file as they were. */
  hasRewritten(): boolean;
  /** Everything below a root by path (`a/b`), as a reader sees it just now. */
  tree(root: RootName): ReadonlyMap<string, TreeEntry>;
  /** What has a name in an open directory; null when nothing has. */
  entryAt(dir: Handle, name: FileName): TreeEntry | null;
  /** Everything below a root, and what of it a power cut could not change. */
  layers(root: RootName): readonly Layer[];
  roots(): readonly RootName[];
  /** What is at a path below a root; the same object as long as it is the same. Null when nothing is there. */
  subtree(root: RootName, path: string): Subtree | null;
  /** The names in a directory below a root, or in the root itself (`""`), in byte order; none where none is. */
  names(root: RootName, path: string): readonly FileName[];
  /** Creates a root that the operator made, durably. Names and links stay within one device. */
  makeRoot(root: RootName, device?: number): void;
  /** Cuts the power: what is visible becomes what a cut leaves, all handles end. The disk's own model, unless named. */
  crash(below: Below, how?: CrashModel): void;
  /** What a cut would leave, while all goes on. `settle`: of a file whose bytes are not all durable. */
  leftBy(below: Below, how: CrashModel, settle: (node: FileNode, below: Below) => FileNode): DiskImage;
  /** How many changes of names and of files a cut could take. */
  unsynced(): number;
  /** Ends all handles and locks, losing nothing: a process that was killed. */
  kill(): void;
  setFaultHook(hook: FaultHook | null): void;
  /** What the file system of a root makes of names from now on; without it each is a name of its own. */
  setNames(root: RootName, rule: NameRule): void;
  /**
   * The disk fails for a moment: of what is not synced yet readers see all, and it never gets there. `isTold`: another
   * program syncs the disk after that, so that Linux has told the error when we ask.
   */
  loseWrites(isTold: boolean): void;
  /** The system drops from memory what it need not write, with the errors of files: readers see what the disk has. */
  dropMemory(): void;
  /** All that is visible, as a backup has it. */
  snapshot(): DiskImage;
  /** The disk becomes this copy, or empty: another one was put in. All handles end. */
  restore(image: DiskImage | null): void;
  /** The same disk as that of another computer: what changes from now on is later than all that is there. */
  continue(image: DiskImage): void;
  /** Flips one bit of the `nth` file below a root, of those under `only`, on the disk and for readers; null if none. */
  damage(root: RootName, nth: number, below: Below, how: "rot" | "edit", only?: string): string | null;
  /** Another program deletes what is at a path below a root, durably. False when nothing is there. */
  deleteTree(root: RootName, path: string): boolean;
  /** Mounts a new volume at a path below a root (`mounts.ts`). False if no file or directory is there. */
  mount(root: RootName, path: string, options: MountOptions): boolean;
  /** False if nothing was mounted. */
  unmountAll(): boolean;
  /** The mount points below a root, as paths like `/a/b`. */
  mountPoints(root: RootName): readonly string[];
  /** The first call that has tried to modify a mounted volume, in words; null if none has. */
  volumeWrite(): string | null;
  /** Calls performed so far. */
  callCount(): number;
  openHandles(): number;
};

export function createSimDisk(model: CrashModel, crypto: Crypto = createCrypto()): SimDisk {
  const roots = new Map<RootName, DirectoryNode>();
  const log = createDiskLog();
  const mounts = createMountTable(log);
  const calls = createDiskCalls(roots, log, crypto, mounts);
  const looks = createLooks();

  function crash(below: Below, how = model): void {
    calls.endHandles();
    mounts.clear();
    const left = leftByCut({ roots, operations: log.operations(), how, below, settle: settledFile });
    log.clear(0);
    for (const [root, dir] of left) roots.set(root, dir);
  }

  function restore(image: DiskImage | null): Node[] {
    calls.endHandles();
    mounts.clear();
    const nodes: Node[] = [];
    for (const [root, dir] of roots) {
      const from = image?.get(root);
      roots.set(root, from === undefined ? log.newDirectory(dir.device, null) : copyTree(from));
      for (const { node } of from === undefined ? [] : descendants(from)) nodes.push(node);
    }
    // Files of another disk keep their numbers here, and no new one gets any of those.
    log.clear(nodes.reduce((highest, { id }) => Math.max(highest, id), 0));
    return nodes;
  }

  return {
    perform: calls.perform,
    setFaultHook: calls.setFaultHook,
    setNames: calls.setNames,
    loseWrites: calls.loseWrites,
    dropMemory() {
      for (const dir of roots.values())
        for (const { file } of filesBelow(dir))
          if (file.log.length === 0) Object.assign(file, { bytes: file.durable, errors: NO_ERRORS });
    },
    callCount: calls.callCount,
    rootOf: (handle) => calls.handles.get(handle)?.under ?? null,
    inodeOf: (handle) => calls.handles.get(handle)?.node.id ?? null,
    linksOf(handle) {
      const node = calls.handles.get(handle)?.node;
      return node?.kind === "file" ? node.links : 0;
    },
    hasRewritten: calls.hasRewritten,
    crash,
    leftBy: (below, how, settle) => leftByCut({ roots, operations: log.operations(), how, below, settle }),
    unsynced() {
      const files = new Set<Node>();
      for (const dir of roots.values())
        for (const { node } of descendants(dir))
          if (node.kind === "file" && (node.log.length > 0 || node.mode !== node.durableMode))
            files.add(node);
      return log.operations().filter(({ synced }) => !synced).length + files.size;
    },
    kill: calls.endHandles,
    tree(root) {
      const dir = roots.get(root);
      return new Map(
        dir === undefined ? [] : descendants(dir).map(({ path, node }) => [path, entryOf(node)]),
      );
    },
    entryAt(dir, name) {
      const node = calls.handles.get(dir)?.node;
      const found = node?.kind === "directory" ? node.entries.get(name) : undefined;
      return found === undefined ? null : entryOf(found);
    },
    layers(root) {
      const dir = roots.get(root);
      return dir === undefined ? [] : layersOf(dir, log.operations());
    },
    roots: () => [...roots.keys()],
    subtree(root, path) {
      const dir = roots.get(root);
      return dir === undefined ? null : looks.at(dir, path);
    },
    names(root, path) {
      const dir = roots.get(root);
      const node = dir === undefined || path === "" ? dir : nodeAt(dir, path);
      return node?.kind === "directory" ? sortedNames(node) : [];
    },
    makeRoot(root, device = 1) {
      roots.set(root, log.newDirectory(device, null));
    },
    snapshot: () => new Map([...roots].map(([root, dir]) => [root, copyTree(dir)])),
    restore: (image) => void restore(image),
    continue(image) {
      const latest = restore(image).reduce(
        (time, node) => Math.max(time, node.changed, Math.ceil(node.modified)),
        0,
      );
      log.clear(0, latest);
    },
    damage(root, nth, below, how, only = "") {
      const dir = roots.get(root);
      const files =
        dir === undefined
          ? []
          : filesBelow(dir).filter(({ path, file }) => path.startsWith(only) && file.bytes.size > 0);
      const found = files[nth % Math.max(1, files.length)];
      if (found === undefined) return null;
      const { file } = found;
      const bit = below(file.bytes.size * 8);
      file.bytes = withBitFlipped(file.bytes, bit);
      file.durable = withBitFlipped(file.durable, bit);
      if (how === "edit") log.touch(file, true);
      return found.path;
    },
    deleteTree(root, path) {
      const parts = path.split("/") as FileName[];
      const name = parts.pop() as FileName;
      let dir: Node | undefined = roots.get(root);
      for (const part of parts) dir = dir?.kind === "directory" ? dir.entries.get(part) : undefined;
      const node = dir?.kind === "directory" ? dir.entries.get(name) : undefined;
      if (dir?.kind !== "directory" || node === undefined) return false;
      log.operate([{ dir, name, from: node, to: null }]);
      log.syncNames(dir);
      return true;
    },
    mount(root, path, options) {
      const slash = path.lastIndexOf("/");
      const top = roots.get(root);
      const dir = top === undefined || slash < 0 ? top : nodeAt(top, path.slice(0, slash));
      return dir?.kind === "directory" && mounts.add(dir, path.slice(slash + 1) as FileName, options);
    },
    unmountAll: () => mounts.clear(),
    mountPoints(root) {
      const top = roots.get(root);
      return top === undefined || mounts.isEmpty() ? [] : mounts.below(top);
    },
    volumeWrite: calls.volumeWrite,
    openHandles: () => Array.from(calls.handles.values()).filter((each) => !each.root).length,
  };
}
