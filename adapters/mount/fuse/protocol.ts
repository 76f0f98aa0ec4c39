/**
 * Encodes and decodes messages of the FUSE protocol, version 7.31, which Linux has supported since 5.4. All integers
 * are little-endian, and the 64-bit values that we use are below 2^53.
 */
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { clampedTime } from "../timestamps.ts";
import type { InodeAttributes } from "../file-system-interface.ts";

export const OPERATION = {
  lookup: 1,
  forget: 2,
  getattr: 3,
  setattr: 4,
  readlink: 5,
  symlink: 6,
  mknod: 8,
  mkdir: 9,
  unlink: 10,
  rmdir: 11,
  rename: 12,
  link: 13,
  open: 14,
  read: 15,
  write: 16,
  statfs: 17,
  release: 18,
  fsync: 20,
  init: 26,
  opendir: 27,
  readdir: 28,
  releasedir: 29,
  fsyncdir: 30,
  interrupt: 36,
  destroy: 38,
  batchForget: 42,
  readdirplus: 44,
  rename2: 45,
} as const;

/** Sizes of the request and response headers. The payload follows at these offsets. */
export const REQUEST_HEADER_BYTES = 40;
export const RESPONSE_HEADER_BYTES = 16;
const ATTRIBUTES_BYTES = 88;
/** Sizes of the structures that `putEntry` and `putValidAttributes` write. */
export const ENTRY_BYTES = 40 + ATTRIBUTES_BYTES;
export const VALID_ATTRIBUTES_BYTES = 16 + ATTRIBUTES_BYTES;
const STATFS_BYTES = 80;
const INIT_BYTES = 64;

const [MAJOR, MINOR] = [7, 31];
const PAGE_BYTES = 4_096;
const PAGES_MAX = 256;
/** Maximum payload of one read or write. */
export const DATA_BYTES_MAX = PAGES_MAX * PAGE_BYTES;

const INIT_FLAGS =
  (1 << 0) | // ASYNC_READ: concurrent reads of one file.
  (1 << 5) | // BIG_WRITES: writes larger than a page.
  (1 << 13) | // DO_READDIRPLUS: listings include attributes.
  (1 << 18) | // PARALLEL_DIROPS: concurrent requests for one directory.
  (1 << 22) | // MAX_PAGES: enables `PAGES_MAX`.
  (1 << 23); // CACHE_SYMLINKS: Linux caches link targets.
const BACKGROUND_MAX = 64;

export const FILE_TYPE_BITS = 0o170_000;
export const REGULAR_FILE = 0o100_000;
export const MODE_BITS = 0o7777;
const TYPE = { directory: 0o040_000, link: 0o120_000, file: REGULAR_FILE } as const;
const [NOTIFY_INVAL_INODE, NOTIFY_INVAL_ENTRY] = [2, 3];
const NS_PER_SECOND = 1_000_000_000n;
const SECTOR_BYTES = 512; // The unit of `st_blocks`.

/** Mount-wide values that every attribute response needs: the owner and the cache timeout. */
export type AttributeDefaults = {
  readonly uid: number;
  readonly gid: number;
  /** How long Linux may cache names and attributes. */
  readonly validMs: number;
};

export function readUint64(from: Buffer, at: number): number {
  return from.readUInt32LE(at) + from.readUInt32LE(at + 4) * 2 ** 32;
}

export function putUint64(into: Buffer, at: number, value: number): void {
  into.writeUInt32LE(value % 2 ** 32, at);
  into.writeUInt32LE(Math.floor(value / 2 ** 32), at + 4);
}

/**
 * Writes a response header.
 * @param errno  0 for a successful response
 */
export function putResponseHeader(into: Buffer, request: number, errno: number, bytes: number): void {
  into.writeUInt32LE(RESPONSE_HEADER_BYTES + bytes, 0);
  into.writeInt32LE(-errno, 4);
  putUint64(into, 8, request);
}

function putAttributes(
  into: Buffer,
  at: number,
  { ino, kind, ...attributes }: InodeAttributes,
  defaults: AttributeDefaults,
): void {
  into.fill(0, at, at + ATTRIBUTES_BYTES);
  putUint64(into, at, ino);
  putUint64(into, at + 8, attributes.size);
  putUint64(into, at + 16, Math.ceil(attributes.stored / SECTOR_BYTES));
  const remainderNs = Number(attributes.modifiedNs % NS_PER_SECOND);
  const isBeforeEpoch = remainderNs < 0; // The nanosecond field must not be negative, even before 1970.
  const seconds = Number(attributes.modifiedNs / NS_PER_SECOND) - (isBeforeEpoch ? 1 : 0);
  for (let time = 0; time < 3; time++) {
    into.writeUInt32LE(seconds >>> 0, at + 24 + time * 8);
    into.writeInt32LE(Math.floor(seconds / 2 ** 32), at + 28 + time * 8);
    into.writeUInt32LE(isBeforeEpoch ? remainderNs + 1e9 : remainderNs, at + 48 + time * 4);
  }
  into.writeUInt32LE(TYPE[kind] | attributes.mode, at + 60);
  // The link count. Directories report 1, which by convention means that the number of subdirectories is unknown.
  into.writeUInt32LE(attributes.names, at + 64);
  into.writeUInt32LE(defaults.uid, at + 68);
  into.writeUInt32LE(defaults.gid, at + 72);
  into.writeUInt32LE(PAGE_BYTES, at + 80);
}

export function putValidAttributes(
  into: Buffer,
  at: number,
  attributes: InodeAttributes,
  defaults: AttributeDefaults,
): void {
  putCacheTimeout(into, at, at + 8, defaults.validMs);
  putAttributes(into, at + 16, attributes, defaults);
}

/** Writes the result of a lookup. Null attributes produce a negative entry, which Linux also caches. */
export function putEntry(
  into: Buffer,
  at: number,
  attributes: InodeAttributes | null,
  defaults: AttributeDefaults,
): void {
  into.fill(0, at, at + ENTRY_BYTES);
  putCacheTimeout(into, at + 16, at + 32, defaults.validMs);
  if (attributes === null) return;
  putUint64(into, at, attributes.ino);
  putCacheTimeout(into, at + 24, at + 36, defaults.validMs);
  putAttributes(into, at + 40, attributes, defaults);
}

function putCacheTimeout(into: Buffer, at: number, nanosecondsAt: number, ms: number): void {
  putUint64(into, at, Math.floor(ms / 1000));
  into.writeUInt32LE((ms % 1000) * 1e6, nanosecondsAt);
}

/** Returns the size of a directory entry in a readdir response, including padding. */
export function direntBytes(name: ByteString): number {
  return (24 + name.length + 7) & ~7;
}

/**
 * Writes one directory entry of a readdir response.
 * @param next  the offset at which the listing continues after this entry
 */
export function putDirent(
  into: Buffer,
  at: number,
  name: ByteString,
  { ino, kind }: Pick<InodeAttributes, "ino" | "kind">,
  next: number,
): void {
  into.fill(0, at, at + direntBytes(name));
  putUint64(into, at, ino);
  putUint64(into, at + 8, next);
  into.writeUInt32LE(name.length, at + 16);
  into.writeUInt32LE(TYPE[kind] >> 12, at + 20);
  into.write(name, at + 24, "latin1");
}

export type FileSystemUsage = { readonly totalBytes: number; readonly freeBytes: number };

/** Writes a statfs response and returns its length. */
export function putStatfs(
  into: Buffer,
  at: number,
  { totalBytes, freeBytes }: FileSystemUsage,
  namesMax: number,
): number {
  into.fill(0, at, at + STATFS_BYTES);
  putUint64(into, at, Math.ceil(totalBytes / PAGE_BYTES));
  for (const free of [8, 16]) putUint64(into, at + free, Math.floor(freeBytes / PAGE_BYTES));
  into.writeUInt32LE(PAGE_BYTES, at + 40);
  into.writeUInt32LE(namesMax, at + 44);
  into.writeUInt32LE(PAGE_BYTES, at + 48);
  return STATFS_BYTES;
}

/** Writes the response to INIT and returns its length, or null if this version of Linux is too old. */
export function putInit(request: Buffer, into: Buffer, at: number): number | null {
  const [major, minor] = [
    request.readUInt32LE(REQUEST_HEADER_BYTES),
    request.readUInt32LE(REQUEST_HEADER_BYTES + 4),
  ];
  if (major !== MAJOR || minor < MINOR) return null;
  const offered = request.readUInt32LE(REQUEST_HEADER_BYTES + 12);
  into.fill(0, at, at + INIT_BYTES);
  into.writeUInt32LE(MAJOR, at);
  into.writeUInt32LE(MINOR, at + 4);
  into.writeUInt32LE(DATA_BYTES_MAX, at + 8); // Maximum read-ahead.
  into.writeUInt32LE((offered & INIT_FLAGS) >>> 0, at + 12);
  into.writeUInt16LE(BACKGROUND_MAX, at + 16);
  into.writeUInt16LE((BACKGROUND_MAX * 3) / 4, at + 18);
  into.writeUInt32LE(DATA_BYTES_MAX, at + 20);
  into.writeUInt32LE(1, at + 24); // Timestamp granularity in nanoseconds.
  into.writeUInt16LE(PAGES_MAX, at + 28);
  return INIT_BYTES;
}

/** Builds the notification that invalidates a cached directory entry. */
export function encodeEntryInvalidation(directory: number, name: ByteString): Buffer {
  const message = Buffer.alloc(RESPONSE_HEADER_BYTES + 16 + name.length + 1);
  putUint64(message, RESPONSE_HEADER_BYTES, directory);
  message.writeUInt32LE(name.length, RESPONSE_HEADER_BYTES + 8);
  message.write(name, RESPONSE_HEADER_BYTES + 16, "latin1");
  return finishNotification(message, NOTIFY_INVAL_ENTRY);
}

/** Builds the notification that invalidates a directory's cached attributes and listing. */
export function encodeDirectoryInvalidation(directory: number): Buffer {
  const message = Buffer.alloc(RESPONSE_HEADER_BYTES + 24);
  putUint64(message, RESPONSE_HEADER_BYTES, directory);
  return finishNotification(message, NOTIFY_INVAL_INODE);
}

/** Fills in a notification header, which has no request ID and carries the notification type in the error field. */
function finishNotification(message: Buffer, kind: number): Buffer {
  message.writeUInt32LE(message.length, 0);
  message.writeInt32LE(kind, 4);
  return message;
}

/** Decodes the first two NUL-terminated names from offset `from` of a request. A missing name is empty. */
export function decodeNames(request: Buffer, from: number): readonly [ByteString, ByteString] {
  const [first = "", second = ""] = request.toString("latin1", from).split("\0").slice(0, -1);
  return [first as ByteString, second as ByteString];
}

const SETATTR_FLAGS = { mode: 1 << 0, size: 1 << 3, modified: 1 << 5, modifiedNow: 1 << 8 } as const;

/** The changes that a setattr request makes. Owner and access time are omitted, because images do not store them. */
export type AttributeChange = {
  readonly size: number | null;
  readonly mode: number | null;
  readonly modifiedNs: bigint | null;
};

export function decodeSetattr(request: Buffer, now: bigint): AttributeChange {
  const at = REQUEST_HEADER_BYTES;
  const valid = request.readUInt32LE(at);
  const has = (flag: keyof typeof SETATTR_FLAGS): boolean => (valid & SETATTR_FLAGS[flag]) !== 0;
  const requestedNs = request.readBigInt64LE(at + 40) * NS_PER_SECOND + BigInt(request.readUInt32LE(at + 60));
  return {
    size: has("size") ? readUint64(request, at + 16) : null,
    mode: has("mode") ? request.readUInt32LE(at + 68) & MODE_BITS : null,
    modifiedNs: has("modifiedNow") ? now : has("modified") ? clampedTime(requestedNs) : null,
  };
}
