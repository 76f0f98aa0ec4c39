/**
 * Fast `stat` through statx(2).
 *
 * Node's own call allocates a dozen BigInts per result, and needs a /proc path to look up a name in an open directory.
 * That cost matters, because a client stats every source file, and a server stats every file of an image several times.
 */
import type { FileKind, FileStat } from "../../../kernel/storage/io/syscall-types.ts";
import { loadStatAt, loadStatByFd, STATX_RESULT } from "../../process/libc.ts";

/** Field offsets in `struct statx` (linux/stat.h), in 32-bit words. Times and sizes take two words, low word first. */
const BLOCK_SIZE = 1;
const ATTRIBUTES = 2;
const LINKS = 4;
const UID = 5;
const MODE = 7; // The mode is the low 16 bits.
const INODE = 8;
const SIZE = 10;
const SECTORS = 12; // In units of 512 bytes.
const SUPPORTED_ATTRIBUTES = 14;
const CTIME = 24;
const MTIME = 28;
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
const EFFECTIVE_UID = process.geteuid?.() ?? -1;

/** Read without a helper, because a short upload ends before V8 would inline its 30 calls per file. */
const words = new Uint32Array(STATX_RESULT.buffer, STATX_RESULT.byteOffset, STATX_RESULT.length / 4);

export function statOpen(fd: number): FileStat {
  loadStatByFd(fd);
  return decodeStat();
}

/** Returns the status of a directory entry, without following a symbolic link. */
export function statAt(dir: number, name: string): FileStat {
  loadStatAt(dir, name);
  return decodeStat();
}

/** Accessors for the result of the most recent stat call on this thread. */
export const lastStat = {
  status: decodeStat,
  /**
   * Returns true if the file is the root of a mount. Returns null if that is unknown: before Linux 5.8, or when the C
   * library emulates `statx`.
   */
  isMountRoot: (): boolean | null =>
    ((words[SUPPORTED_ATTRIBUTES] as number) & STATX_ATTR_MOUNT_ROOT) === 0
      ? null
      : ((words[ATTRIBUTES] as number) & STATX_ATTR_MOUNT_ROOT) !== 0,
  kind: (): FileKind => KINDS.get((words[MODE] as number) & S_IFMT) ?? "other",
  mode: (): number => (words[MODE] as number) & 0o7777,
  size: (): number => (words[SIZE] as number) + (words[SIZE + 1] as number) * TWO_TO_32,
  identity: (): string => `${words[DEVICE]}:${words[DEVICE + 1]}:${words[INODE]}:${words[INODE + 1]}`,
  links: (): number => words[LINKS] as number,
  isOwn: (): boolean => (words[UID] as number) === EFFECTIVE_UID,
  hasHoles: (): boolean =>
    ((words[SECTORS] as number) + (words[SECTORS + 1] as number) * TWO_TO_32) * SECTOR_BYTES <
    lastStat.size(),
  device: (): number => ((words[DEVICE] as number) * 2 ** 20 + (words[DEVICE + 1] as number)) >>> 0, // The encoding that Linux uses internally.
  changedMs: (): number => millisecondsAt(CTIME),
  modifiedMs: (): number => millisecondsAt(MTIME),
  modified: (): number => (words[MTIME] as number) + ((words[MTIME + 1] as number) | 0) * TWO_TO_32, // Negative for times before 1970.
  /** Writes the file's stat fingerprint (device, inode, size, mtime and ctime) as `FINGERPRINT_WORDS` words. */
  putStamp(into: Uint32Array, at: number): void {
    into[at] = lastStat.device();
    into[at + 1] = words[INODE] as number;
    into[at + 2] = words[INODE + 1] as number;
    into[at + 3] = words[SIZE] as number;
    into[at + 4] = words[SIZE + 1] as number;
    into[at + 5] = words[MTIME] as number;
    into[at + 6] = words[MTIME + 2] as number;
    into[at + 7] = words[CTIME] as number;
    into[at + 8] = words[CTIME + 2] as number;
    into[at + 9] = ((words[MTIME + 1] as number) << 16) | ((words[CTIME + 1] as number) & 0xffff);
  },
};

function decodeStat(): FileStat {
  return {
    kind: lastStat.kind(),
    size: lastStat.size(),
    mode: lastStat.mode(),
    links: lastStat.links(),
    own: lastStat.isOwn(),
    identity: lastStat.identity(),
    modified: lastStat.modified(),
    modifiedMs: lastStat.modifiedMs(),
    changedMs: lastStat.changedMs(),
    changed: `${timeKeyAt(MTIME)}:${timeKeyAt(CTIME)}`,
    hasHoles: lastStat.hasHoles(),
    alignment: words[BLOCK_SIZE] as number,
  };
}

/** Encodes a timestamp's seconds and nanoseconds as a string for equality checks. */
function timeKeyAt(at: number): string {
  return `${words[at + 1]}.${words[at]}.${words[at + 2]}`;
}

function millisecondsAt(at: number): number {
  return (
    ((words[at] as number) + ((words[at + 1] as number) | 0) * TWO_TO_32) * 1_000 +
    (words[at + 2] as number) / 1e6
  );
}
