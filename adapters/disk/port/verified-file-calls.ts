/**
 * The file-system calls that use the verified-file table (`kernel/storage/io/verified-file-table.ts`).
 *
 * Linking, renaming and unlinking a file change its ctime, which would invalidate its record. Each such call is
 * therefore bracketed by two stat calls, and the record is carried from the first fingerprint to the second. An error in
 * those extra calls only loses the record.
 */
import { constants } from "node:fs";
import {
  FINGERPRINT_WORDS,
  type FileInspection,
  type FileName,
  type FsCall,
  type InspectedFile,
} from "../../../kernel/storage/io/syscall-types.ts";
import {
  addRecord,
  carryRecord,
  hasRecord,
  isRecorded,
  removeRecord,
  type VerifiedFileTable,
} from "../../../kernel/storage/io/verified-file-table.ts";
import { hasFraction } from "../../../kernel/storage/source/stat-fingerprints.ts";
import { closeQuietly } from "../../process/io/os-error.ts";
import type { TimestampTrust } from "../linux/file-system-types.ts";
import * as libc from "../../process/libc.ts";
import { lastStat } from "../linux/stat.ts";

const O_PATH_NOFOLLOW_CLOEXEC = 0o10000000 | constants.O_NOFOLLOW | 0o2000000; // Node has only the second flag.

type CallOf<Name extends FsCall["call"]> = Extract<FsCall, { readonly call: Name }>;
type TimestampTrustLookup = (fd: number, device: number) => TimestampTrust;

const before = new Uint32Array(FINGERPRINT_WORDS);
const after = new Uint32Array(FINGERPRINT_WORDS);

export function inspectNames(
  table: VerifiedFileTable,
  { dir, names, keys }: CallOf<"inspect_names">,
  timestampTrust: TimestampTrustLookup,
): FileInspection {
  const count = Math.max(1, names.length);
  const stamps = new Uint32Array(count * FINGERPRINT_WORDS);
  const files: (InspectedFile | null)[] = [];
  libc.loadStatByFd(dir);
  const isLocal = timestampTrust(dir, lastStat.device()) !== "none";
  for (let nth = 0; nth < count; nth++) {
    if ((names.length > 0 && !loadStatIfPresent(dir, names[nth] as FileName)) || lastStat.kind() !== "file") {
      files.push(null);
      continue;
    }
    const at = nth * FINGERPRINT_WORDS;
    lastStat.putStamp(stamps, at);
    files.push({
      size: lastStat.size(),
      mode: lastStat.mode(),
      links: lastStat.links(),
      own: lastStat.isOwn(),
      identity: identityAt(stamps, at),
      modified: lastStat.modified(),
      modifiedMs: lastStat.modifiedMs(),
      hasHoles: lastStat.hasHoles(),
      isCacheable: isLocal && hasFraction(lastStat.changedMs()),
      isVerified: keys.length > 0 && isRecorded(table, stamps, keys, nth),
    });
  }
  return { files, stamps };
}

/** Packs the device and inode number into 16-bit characters, which is much faster than printing them. */
function identityAt(stamps: Uint32Array, at: number): string {
  const device = stamps[at] as number;
  const low = stamps[at + 1] as number;
  const high = stamps[at + 2] as number;
  return String.fromCharCode(device, device >>> 16, low, low >>> 16, high, high >>> 16);
}

function loadStatIfPresent(dir: number, name: FileName): boolean {
  if (libc.tryLoadStat(dir, name)) return true;
  if (libc.wasMissing()) return false;
  libc.loadStatAt(dir, name); // This throws the error, unless it was transient.
  return true;
}

export function findModified(
  table: VerifiedFileTable,
  { dir, subdirectory, index: { names, nameStarts, sizes }, entries, modes, keys }: CallOf<"find_modified">,
  timestampTrust: TimestampTrustLookup,
): Uint32Array {
  const parent =
    subdirectory === null
      ? dir
      : libc.openat(dir, subdirectory, O_PATH_NOFOLLOW_CLOEXEC | constants.O_DIRECTORY, 0);
  const modified: number[] = [];
  try {
    for (let nth = 0; nth < entries.length; nth++) {
      const entry = entries[nth] as number;
      const size = sizes[entry];
      const isFile =
        libc.tryLoadStatOfBytes(
          parent,
          names,
          nameStarts[entry] as number,
          nameStarts[entry + 1] as number,
        ) && lastStat.kind() === "file";
      if (!isFile || !lastStat.isOwn() || lastStat.size() !== size || lastStat.mode() !== modes[nth]) {
        modified.push(entry);
        continue;
      }
      lastStat.putStamp(before, 0);
      if (size === 0 || isRecorded(table, before, keys, 0, nth)) continue;
      if (isCacheable(parent, timestampTrust)) modified.push(entry);
    }
  } finally {
    if (parent !== dir) closeQuietly(parent);
  }
  return modified.length === 0 ? NO_ENTRIES : Uint32Array.from(modified);
}
const NO_ENTRIES = new Uint32Array(0);

/** Returns true if any change to the file in `lastStat` alters its fingerprint. `fd` is on the same file system. */
function isCacheable(fd: number, timestampTrust: TimestampTrustLookup): boolean {
  return hasFraction(lastStat.changedMs()) && timestampTrust(fd, lastStat.device()) !== "none";
}

export function recordVerified(
  table: VerifiedFileTable,
  { stamps, keys, isVerified }: CallOf<"record_verified">,
): void {
  for (let nth = 0; nth < isVerified.length; nth++) {
    if (isVerified[nth] === true) addRecord(table, stamps, keys, nth);
    else removeRecord(table, stamps, nth);
  }
}

export function linkNames(
  table: VerifiedFileTable,
  { dir, toDir, names, stamps, isWanted }: CallOf<"link_names">,
): Uint8Array {
  const linked = new Uint8Array(names.length);
  for (let nth = 0; nth < names.length; nth++) {
    const name = names[nth] as FileName;
    if (isWanted[nth] !== true || !libc.tryLinkName(dir, toDir, name)) continue;
    if (loadFingerprint(toDir, name, after) && carryRecord(table, stamps, nth, after)) linked[nth] = 1;
    else libc.unlinkat(toDir, name);
  }
  return linked;
}

export function linkKeepingRecord(table: VerifiedFileTable, { handle, dir, name }: CallOf<"link">): void {
  const isKnown = loadFingerprint(handle, "", before) && hasRecord(table, before);
  libc.linkDescriptor(handle, dir, name);
  if (isKnown && loadFingerprint(handle, "", after)) carryRecord(table, before, 0, after);
}

export function renameKeepingRecord(table: VerifiedFileTable, call: CallOf<"rename">, flags: number): void {
  const isKnown = loadFingerprint(call.fromDir, call.from, before) && hasRecord(table, before);
  libc.renameat2(call.fromDir, call.from, call.toDir, call.to, flags);
  if (isKnown && loadFingerprint(call.toDir, call.to, after)) carryRecord(table, before, 0, after);
}

export function unlinkKeepingRecord(table: VerifiedFileTable, { dir, name }: CallOf<"unlink">): void {
  if (!loadFingerprint(dir, name, before) || !hasRecord(table, before)) return libc.unlinkat(dir, name);
  // We do not know the file's other names, so only a descriptor can show its new ctime.
  const fd = lastStat.links() > 1 ? libc.tryOpenat(dir, name, O_PATH_NOFOLLOW_CLOEXEC, 0) : -1;
  if (fd < 0) {
    removeRecord(table, before, 0);
    return libc.unlinkat(dir, name);
  }
  try {
    libc.unlinkat(dir, name);
    if (loadFingerprint(fd, "", after)) carryRecord(table, before, 0, after);
  } finally {
    closeQuietly(fd);
  }
}

/** Loads the fingerprint of a name, or of `dir` itself if the name is empty. Returns false on any error. */
function loadFingerprint(dir: number, name: string, into: Uint32Array): boolean {
  // The name may be a mount point whose file system hangs. Only local files have records, and their cached status is exact.
  if (!libc.tryLoadStat(dir, name, true)) return false;
  lastStat.putStamp(into, 0);
  return true;
}
