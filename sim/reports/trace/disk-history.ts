/**
 * Remembers which call and which request made each change on one disk, to explain what a power cut has discarded and
 * where a wrong byte came from.
 *
 * It reads the disk after each call, and never modifies it. Only a run that is being explained has a history.
 */
import { describePath, type FsCall, type Handle } from "../../../kernel/storage/io/syscall-types.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { getOrCreate } from "../../invariants/tables.ts";
import { printRoundedTime } from "../../scenarios/script/script.ts";
import type { DirectoryOperation, PowerCutLoss } from "../../world/disk/crash/power-loss.ts";
import type { SimDisk } from "../../world/disk/disk.ts";
import { allBytesOf, equalFileBytes, FILE_CHUNK_BYTES, sliceOf } from "../../world/disk/state/file-bytes.ts";
import type { DirectoryEdit, FileNode, Inode } from "../../world/disk/state/inodes.ts";
import { abbreviateIds } from "../recording/flatten-state.ts";
import type { Description } from "./trace-line.ts";

/** A call that has modified the disk. `path` is that of its file or directory entry at the time. */
type DiskChange = {
  readonly call: string;
  readonly path: string;
  /** The call with its arguments, such as "rename of A to B". */
  readonly text: string;
  readonly request: string;
  readonly time: number;
};

/** A call that has set the bytes of a file from `offset`. A truncation sets all further bytes, to zeros or to nothing. */
type FileWrite = DiskChange & {
  readonly offset: number;
  readonly end: number;
  readonly bytes: Uint8Array;
  /** For a clone, the last fault that had affected its source. */
  readonly sourceFault: string | null;
};

type FileHistory = {
  readonly writes: FileWrite[];
  mode: DiskChange | null;
  link: DiskChange | null;
  /** The last event that has changed the file without a call, such as "the power cut at 2s". */
  fault: string | null;
};

export type DiskHistory = {
  /** Records a call. Returns a line for it if it is a clone. */
  performed(call: FsCall, request: string, hasFailed: boolean): Description | null;
  /** Returns a line for each discarded call, in the order of the calls. */
  powerCut(loss: PowerCutLoss): readonly Description[];
  damaged(inode: number): void;
  /** Says which call has stored the byte at an offset of a file. `byte` is undefined beyond the end of the file. */
  describeOrigin(inode: number, offset: number, byte: number | undefined): string;
};

/** The calls that change directories. A new operation after any other call is the work of a fault or an operator. */
const NAME_CALLS: readonly FsCall["call"][] = [
  "create_file",
  "make_directory",
  "make_link",
  "link",
  "rename",
  "unlink",
  "remove_directory",
  "write_names",
  "link_names",
];
const OTHER_PROGRAM = "another program";

export function createDiskHistory(disk: SimDisk, now: () => number): DiskHistory {
  const files = new Map<number, FileHistory>();
  const operations = new WeakMap<DirectoryOperation, DiskChange>();
  /** The latest directory entry of each inode, which saves a search of the whole disk for its path. */
  const entries = new WeakMap<Inode, DirectoryEdit>();
  const historyOf = (inode: number): FileHistory =>
    getOrCreate(files, inode, () => ({ writes: [], mode: null, link: null, fault: null }));

  function pathOf(node: Inode): string | null {
    const entry = entries.get(node);
    if (entry !== undefined && entry.dir.entries.get(entry.name) === node) return pathOfEntry(entry);
    const dir = node.kind === "directory" ? node.parent : null;
    for (const [name, child] of dir?.entries ?? [])
      if (dir !== null && child === node) return pathOfEntry({ dir, name });
    const path = disk.pathOfNode(node);
    return path === null ? null : displayPath(path);
  }

  function pathOfEntry({ dir, name }: Pick<DirectoryEdit, "dir" | "name">): string {
    return `${pathOf(dir) ?? "a deleted directory"}/${displayPath(name)}`;
  }

  function changeOf(call: string, node: Inode, request: string, range = ""): DiskChange {
    const path = pathOf(node) ?? "an unlinked file";
    return { call, path, text: `${call} of ${range}${path}`, request, time: now() };
  }

  function recordOperations(log: readonly DirectoryOperation[], request: string): void {
    for (const operation of log.slice(log.findLastIndex((each) => operations.has(each)) + 1)) {
      const [edit, target] = operation.edits as readonly [DirectoryEdit, DirectoryEdit?];
      for (const each of operation.edits) if (each.to !== null) entries.set(each.to, each);
      const [call, path] = [callOf(edit, target), pathOfEntry(target ?? edit)];
      const from = target === undefined ? "" : `${pathOfEntry(edit)} ${edit.to === null ? "to" : "with"} `;
      const change = { call, path, text: `${call} of ${from}${path}`, request, time: now() };
      operations.set(operation, change);
      if (call === "link" && edit.to !== null) historyOf(edit.to.id).link = change;
    }
  }

  function recordWrite(call: string, node: FileNode, offset: number, length: number, request: string): void {
    const change = changeOf(call, node, request, `${describeRange(offset, length)} to `);
    const bytes = sliceOf(node.bytes, offset, offset + length);
    historyOf(node.id).writes.push({ ...change, offset, end: offset + length, bytes, sourceFault: null });
  }

  /** A write to a full disk stores a part of its data before it fails. */
  function recordPartialWrite({ handle, offset }: Extract<FsCall, { call: "write" }>, request: string): null {
    const node = fileAt(handle);
    const last = node?.log.at(-1);
    if (node !== null && last?.kind === "write" && last.offset === offset)
      recordWrite("write", node, offset, last.bytes.length, request);
    return null;
  }

  function recordClone(call: Extract<FsCall, { call: "clone_range" }>, request: string): Description | null {
    const [node, source] = [fileAt(call.handle), fileAt(call.source)];
    if (node === null || source === null) return null;
    const { offset, sourceOffset, length } = call;
    const change = changeOf("clone", node, request);
    const from = `${describeRange(sourceOffset, length)} of ${pathOf(source) ?? "an unlinked file"}`;
    const text = `clone of ${from} to ${describeRange(offset, length)} of ${change.path}`;
    const [end, sourceFault] = [offset + length, historyOf(source.id).fault];
    const bytes = sliceOf(node.bytes, offset, end);
    historyOf(node.id).writes.push({ ...change, text, offset, end, bytes, sourceFault });
    return { text: `${text} (in ${request})`, topic: `clone to ${change.path}` };
  }

  function fileAt(handle: Handle): FileNode | null {
    const node = disk.nodeOf(handle);
    return node?.kind === "file" ? node : null;
  }

  function lastWriteAt(inode: number, at: number): FileWrite | undefined {
    return historyOf(inode).writes.findLast(({ offset, end }) => offset <= at && at < end);
  }

  /** Returns the calls whose effect on a file was visible before a power cut, and is at least partly gone after it. */
  function findLostCalls(before: FileNode, after: FileNode): readonly DiskChange[] {
    const { writes, mode } = historyOf(before.id);
    const lostMode = mode !== null && before.mode !== after.mode ? [mode] : [];
    if (equalFileBytes(before.bytes, after.bytes)) return lostMode;
    const [was, is] = [allBytesOf(before.bytes), allBytesOf(after.bytes)];
    const isLost = (write: FileWrite): boolean => {
      const later = writes.slice(writes.indexOf(write) + 1);
      for (let at = write.offset; at < Math.min(write.end, Math.max(was.length, is.length)); at++) {
        if (was[at] === is[at]) continue;
        const overwrite = later.find(({ offset, end }) => offset <= at && at < end);
        if (overwrite === undefined) return true;
        at = overwrite.end - 1;
      }
      return false;
    };
    return [...writes.filter(isLost), ...lostMode];
  }

  return {
    performed(call, request, hasFailed) {
      recordOperations(disk.directoryLog(), NAME_CALLS.includes(call.call) ? request : OTHER_PROGRAM);
      if (hasFailed) return call.call === "write" ? recordPartialWrite(call, request) : null;
      if (call.call === "clone_range") return recordClone(call, request);
      if (call.call === "write_names") {
        const dir = disk.nodeOf(call.dir);
        for (const { name, bytes } of call.parts) {
          const node = dir?.kind === "directory" ? dir.entries.get(name) : undefined;
          // The batch skips the files that exist.
          if (node?.kind === "file" && node.log.length > 0 && historyOf(node.id).writes.length === 0)
            recordWrite("write", node, 0, bytes.length, request);
        }
      }
      const node = "handle" in call ? fileAt(call.handle) : null;
      if (node === null) return null;
      if (call.call === "write") recordWrite("write", node, call.offset, call.bytes.length, request);
      if (call.call === "set_mode") historyOf(node.id).mode = changeOf("set_mode", node, request);
      if (call.call === "truncate") {
        const change = changeOf("truncate", node, request);
        const range = { offset: call.size, end: Infinity, bytes: new Uint8Array(0), sourceFault: null };
        historyOf(node.id).writes.push({ ...change, ...range, text: `${change.text} to ${call.size} bytes` });
      }
      return null;
    },
    powerCut(loss) {
      recordOperations(loss.operations, OTHER_PROGRAM);
      const lost = loss.operations.flatMap((each) => operations.get(each) ?? []);
      const movedTo = new Map<DiskChange, string>();
      for (const { before, after } of loss.files) {
        const calls = findLostCalls(before, after);
        if (calls.length === 0) continue;
        historyOf(before.id).fault = `the power cut at ${printRoundedTime(now())}`;
        const path = pathOf(after);
        for (const change of calls) if (path !== null && path !== change.path) movedTo.set(change, path);
        lost.push(...calls);
      }
      return lost
        .toSorted((a, b) => a.time - b.time)
        .map((change) => ({
          text: `${describeChange(change)}${movedTo.has(change) ? `; the file is now ${movedTo.get(change)}` : ""}`,
          topic: `${now()} ${change.call} ${change.request} ${change.path.replace(/[^/]*$/, "")}`,
        }));
    },
    damaged(inode) {
      historyOf(inode).fault = `the fault at ${printRoundedTime(now())}`;
    },
    describeOrigin(inode, offset, byte) {
      const [write, { fault, link }] = [lastWriteAt(inode, offset), historyOf(inode)];
      const linked = link === null ? "" : `; the file was reused by ${describeChange(link)}`;
      if (write === undefined)
        return `no recorded call has written it${fault === null ? "" : `, and ${fault} changed the file`}${linked}`;
      const call = describeChange(write);
      const isIntact = write.call === "truncate" ? !byte : write.bytes[offset - write.offset] === byte;
      if (!isIntact) return `${fault ?? "a lost write-back"} changed it after ${call}${linked}`;
      const source = write.sourceFault === null ? "" : `; ${write.sourceFault} had changed the source`;
      return `it comes from ${call}${source}${linked}`;
    },
  };
}

/** Names the call that makes a directory operation. A rename has a second edit, for its target. */
function callOf({ from, to }: DirectoryEdit, target: DirectoryEdit | undefined): string {
  if (target !== undefined) return to === null ? "rename" : "exchange";
  if (to === null) return from?.kind === "directory" ? "remove_directory" : "unlink";
  if (to.kind === "file") return to.links > 1 ? "link" : "create_file";
  return to.kind === "directory" ? "make_directory" : "make_link";
}

function describeChange({ text, request, time }: DiskChange): string {
  return `the ${text} (in ${request}, at ${printRoundedTime(time)})`;
}

function describeRange(offset: number, length: number): string {
  const isPartial = offset % FILE_CHUNK_BYTES !== 0 || length < FILE_CHUNK_BYTES;
  if (isPartial) return length === 1 ? `byte ${offset}` : `bytes ${offset}..${offset + length - 1}`;
  const [first, last] = [offset, offset + length - 1].map((each) => Math.floor(each / FILE_CHUNK_BYTES));
  return first === last ? `block ${first}` : `blocks ${first}..${last}`;
}

export function displayPath(path: string): string {
  return abbreviateIds(describePath(path as ByteString));
}
