/**
 * What a file is, by statx: Node's own call makes a dozen big integers of each answer, and needs a path of /proc for a name in a
 * directory that is open. A client asks for each file of its source, and a server several times for each file of an image.
 */
import type { FileKind, FileStat } from "../../kernel/storage/call.ts";
import { statxAt, statxCached, statxOpen, statxThrough } from "./libc.ts";

const STATX_BYTES = 256;
/** Places of `struct statx` (linux/stat.h), in words of 32 bits; times and sizes have two, the lower one first. */
const ATTRIBUTES = 2;
const LINKS = 4;
const UID = 5;
const MODE = 7; // in the lower half
const INODE = 8;
const SIZE = 10;
const SECTORS = 12; // of 512 bytes
const SUPPORTED_ATTRIBUTES = 14;
const CHANGED = 24;
const MODIFIED = 28;
const DEVICE = 34;

const STATX_ATTR_MOUNT_ROOT = 0x2000;
const S_IFMT = 0o170000;
const KINDS: ReadonlyMap<number, FileKind> = new Map([
  [0o100000, "file"],
  [0o040000, "directory"],
  [0o120000, "link"],
]);
const TWO_TO_32 = 2 ** 32;
const SECTOR_BYTES = 512;
const OWN = process.geteuid?.() ?? -1;

/** Written over by each call. */
const bytes = Buffer.alloc(STATX_BYTES);
const words = new Uint32Array(bytes.buffer, bytes.byteOffset, STATX_BYTES / 4);

export function statOpen(fd: number): FileStat {
  statxOpen(fd, bytes);
  return found();
}

/** Of a link itself. */
export function statAt(dir: number, name: string): FileStat {
  statxAt(dir, name, bytes);
  return found();
}

/** The same for many files, without an object and texts for each: `last` has the result until the next call. */
export function lookOpen(fd: number): void {
  statxOpen(fd, bytes);
}
export function lookAt(dir: number, name: string): void {
  statxAt(dir, name, bytes);
}
/** Only `last.isMountRoot` is valid afterwards. Returns false if the name cannot be examined. */
export function lookAtCached(dir: number, name: string): boolean {
  return statxCached(dir, name, bytes);
}
/** Of the target of a link. @param path  ends with a zero */
export function lookThrough(path: Buffer): void {
  statxThrough(path, bytes);
}

export const last = {
  status: found,
  /** Null before Linux 5.8, and where the C library emulates `statx`. */
  isMountRoot: (): boolean | null =>
    (word(SUPPORTED_ATTRIBUTES) & STATX_ATTR_MOUNT_ROOT) === 0
      ? null
      : (word(ATTRIBUTES) & STATX_ATTR_MOUNT_ROOT) !== 0,
  kind: (): FileKind => KINDS.get(word(MODE) & S_IFMT) ?? "other",
  mode: (): number => word(MODE) & 0o7777,
  size: (): number => word(SIZE) + word(SIZE + 1) * TWO_TO_32,
  device: (): number => (word(DEVICE) * 2 ** 20 + word(DEVICE + 1)) >>> 0, // as the kernel has it
  changedMs: (): number => millisecondsAt(CHANGED),
  modifiedMs: (): number => millisecondsAt(MODIFIED),
  modified: (): number => word(MODIFIED) + (word(MODIFIED + 1) | 0) * TWO_TO_32, // before 1970 it is negative
  /** `STAMP_WORDS` words. */
  putStamp(into: Uint32Array, at: number): void {
    into[at] = last.device();
    into[at + 1] = word(INODE);
    into[at + 2] = word(INODE + 1);
    into[at + 3] = word(SIZE);
    into[at + 4] = word(SIZE + 1);
    into[at + 5] = word(MODIFIED);
    into[at + 6] = word(MODIFIED + 2);
    into[at + 7] = word(CHANGED);
    into[at + 8] = word(CHANGED + 2);
    into[at + 9] = (word(MODIFIED + 1) << 16) | (word(CHANGED + 1) & 0xffff);
  },
};

function found(): FileStat {
  return {
    kind: last.kind(),
    size: last.size(),
    mode: last.mode(),
    links: word(LINKS),
    own: word(UID) === OWN,
    identity: `${word(DEVICE)}:${word(DEVICE + 1)}:${word(INODE)}:${word(INODE + 1)}`,
    modified: last.modified(),
    modifiedMs: last.modifiedMs(),
    changedMs: last.changedMs(),
    changed: `${time(MODIFIED)}:${time(CHANGED)}`,
    hasHoles: (word(SECTORS) + word(SECTORS + 1) * TWO_TO_32) * SECTOR_BYTES < last.size(),
  };
}

/** Seconds and nanoseconds, for comparison. */
function time(at: number): string {
  return `${word(at + 1)}.${word(at)}.${word(at + 2)}`;
}

function millisecondsAt(at: number): number {
  return (word(at) + (word(at + 1) | 0) * TWO_TO_32) * 1_000 + word(at + 2) / 1e6;
}

function word(at: number): number {
  return words[at] as number;
}
