/**
 * Branded types for identifiers, virtual paths and times, with their parsers. IDs are hex strings in memory and raw
 * bytes on the wire.
 */
import type { Brand } from "../base/brand.ts";
import { compareText, toHex } from "../base/text.ts";

/** Identity of a server: the 16 bytes of `/etc/machine-id` as 32 lowercase hex digits. */
export type MachineId = Brand<string, "MachineId">;
/** 32-byte hash of an index body, 64 lowercase hex digits. */
export type ImageId = Brand<string, "ImageId">;
/** BLAKE2b-256 of one block, 64 lowercase hex digits. */
export type BlockHash = Brand<string, "BlockHash">;
/** BLAKE2b-256 of a base directory's listing or of a config list, 64 lowercase hex digits. */
export type Digest = Brand<string, "Digest">;
/**
 * A normalised virtual path such as `/key/part/part`: no empty, `.` or `..` component, no NUL and no trailing slash.
 */
export type VPath = Brand<string, "VPath">;
/**
 * A network address as `IP:PORT`, with IPv6 in brackets. It is in canonical form, so addresses can be compared as
 * strings.
 */
export type Address = Brand<string, "Address">;
/**
 * Identifies a connection for the lifetime of the process. Outgoing connections have odd IDs, incoming ones even IDs.
 */
export type ConnId = Brand<number, "ConnId">;
/** Identifies an asynchronous operation for the lifetime of the process. */
export type OpId = Brand<number, "OpId">;
/** Monotonic time in milliseconds. Used for all deadlines. */
export type MonoMs = Brand<number, "MonoMs">;
/**
 * Wall-clock time in milliseconds since the Unix epoch. Used for signed timestamps and display, never for deadlines.
 */
export type UnixMs = Brand<number, "UnixMs">;
/** The current time on the monotonic clock and on the wall clock. The two must never be compared with each other. */
export type Now = { readonly mono: MonoMs; readonly wall: UnixMs };

const LONE_SURROGATE = /\p{Surrogate}/u;
const HEX_16_BYTES = /^[0-9a-f]{32}$/;
const HEX_32_BYTES = /^[0-9a-f]{64}$/;

export function parseMachineId(text: string): MachineId | null {
  return HEX_16_BYTES.test(text) ? (text as MachineId) : null;
}

export function parseImageId(text: string): ImageId | null {
  return HEX_32_BYTES.test(text) ? (text as ImageId) : null;
}

export function parseDigest(text: string): Digest | null {
  return HEX_32_BYTES.test(text) ? (text as Digest) : null;
}

/** Converts an image ID from its wire form. Returns null if it has the wrong length. */
export function imageIdOfBytes(bytes: Uint8Array): ImageId | null {
  return bytes.length === 32 ? (toHex(bytes) as ImageId) : null;
}

export function blockHashOfBytes(bytes: Uint8Array): BlockHash | null {
  return bytes.length === 32 ? (toHex(bytes) as BlockHash) : null;
}

export function digestOfBytes(bytes: Uint8Array): Digest | null {
  return bytes.length === 32 ? (toHex(bytes) as Digest) : null;
}

export function machineIdOfBytes(bytes: Uint8Array): MachineId | null {
  return bytes.length === 16 ? (toHex(bytes) as MachineId) : null;
}

/**
 * Maximum length of a virtual path in UTF-16 code units. Linux allows 4,096 bytes, including the directory's own path.
 */
export const VPATH_LENGTH_MAX = 1024;
/** Maximum number of components in a virtual path: the key plus `num-levels`, which is at most 16. */
const VPATH_PARTS_MAX = 17;

/** Parses a normalised virtual path, or returns null. Does not check the path against the configuration. */
export function parseVPath(text: string): VPath | null {
  if (text.length < 2 || text.length > VPATH_LENGTH_MAX || !text.startsWith("/")) return null;
  let parts = 1;
  let isAscii = true;
  for (let at = 1, begin = 1; at <= text.length; at++) {
    const unit = at < text.length ? text.charCodeAt(at) : SLASH;
    if (unit === 0) return null;
    if (unit > 0x7f) isAscii = false;
    if (unit !== SLASH) continue;
    if (isEmptyOrDots(text, begin, at) || parts > VPATH_PARTS_MAX) return null;
    begin = at + 1;
    parts += 1;
  }
  return isAscii || !LONE_SURROGATE.test(text) ? (text as VPath) : null;
}

const SLASH = 0x2f;
const DOT = 0x2e;

/** Returns true if the path component between `begin` and `end` is empty, `.` or `..`. */
function isEmptyOrDots(text: string, begin: number, end: number): boolean {
  if (end - begin > 2) return false;
  for (let at = begin; at < end; at++) if (text.charCodeAt(at) !== DOT) return false;
  return true;
}

/** Returns the host part of an address, without the port. */
export function hostOf(address: Address): string {
  return address.slice(0, address.lastIndexOf(":"));
}

/** Returns the key of a virtual path: its first component, which selects the configured directory. */
export function keyOf(path: VPath): string {
  const end = path.indexOf("/", 1);
  return end < 0 ? path.slice(1) : path.slice(1, end);
}

/** Returns the number of path components after the key. */
export function levelOf(path: VPath): number {
  let level = -1;
  for (let at = 0; at < path.length; at++) if (path.charCodeAt(at) === SLASH) level++;
  return level;
}

/** Returns the base directory of an image's path, or null if the path has only one component. */
export function parentOf(path: VPath): VPath | null {
  const end = path.lastIndexOf("/");
  return end <= 0 ? null : (path.slice(0, end) as VPath);
}

/** Returns the last component of a virtual path. */
export function nameOf(path: VPath): string {
  return path.slice(path.lastIndexOf("/") + 1);
}

/** Returns the components of a virtual path after its key. */
export function suffixOf(path: VPath): readonly string[] {
  return path.split("/").slice(2);
}

/** Appends `name` to a base directory. Returns null unless `name` is a single valid path component. */
export function joinVPath(base: VPath, name: string): VPath | null {
  return name.includes("/") ? null : parseVPath(`${base}/${name}`);
}

/** Compares paths component by component in byte order, which is the order of sorted maps on the wire. */
export function compareVPath(a: VPath, b: VPath): number {
  const length = Math.min(a.length, b.length);
  let at = 0;
  while (at < length && a.charCodeAt(at) === b.charCodeAt(at)) at++;
  // A slash sorts before every other character, so that a component precedes any longer one that it is a prefix of.
  if (at < length && a.charCodeAt(at) === SLASH) return -1;
  if (at < length && b.charCodeAt(at) === SLASH) return 1;
  return compareText(a, b);
}
