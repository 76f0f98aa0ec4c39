/**
 * Batched file-system calls that stat, hash or read many small files of one directory at once.
 *
 * A tight loop over system calls handles a small file in a third of the time that a storage routine needs, because a
 * routine yields and allocates an object for every call.
 */
import { assert, unreachable } from "../../../kernel/core/base/assert.ts";
import { HEADROOM_BYTES, withHeadroom } from "../../../kernel/core/base/headroom.ts";
import {
  type FileKind,
  type FsValue,
  type BatchCall,
  type BatchStat,
  FINGERPRINT_WORDS,
  type FingerprintQuery,
} from "../../../kernel/storage/io/syscall-types.ts";
import {
  COARSE_TICK_MS,
  hasFraction,
  isSameExceptCtime,
  settledAtMs,
} from "../../../kernel/storage/source/stat-fingerprints.ts";
import type { Blake2b } from "../../crypto/primitives/blake2b.ts";
import { closeQuietly, ErrnoError, osErrorName } from "../../process/io/os-error.ts";
import type { TimestampTrust } from "../linux/file-system-types.ts";
import { readFully } from "./content-calls.ts";

const EXECUTABLE_BIT = 0o100;
const DIGEST_BYTES = 32;

/** Accessors for the result of the most recent stat call. */
export type StatView = {
  kind(): FileKind;
  mode(): number;
  size(): number;
  device(): number;
  changedMs(): number;
  modifiedMs(): number;
  /** Writes the stat fingerprint as `FINGERPRINT_WORDS` words. */
  putStamp(into: Uint32Array, at: number): void;
};

/** The system calls that a batch needs, which the native and the portable adapter each supply. */
export type BatchSyscalls = {
  readonly lastStat: StatView;
  readonly loadStatAt: (dir: number, name: string) => void;
  readonly loadStatByFd: (handle: number) => void;
  /** Opens a file for reading. This also succeeds for a directory or FIFO, which the following stat detects. */
  readonly open: (dir: number, name: string) => number;
  /** Returns true if opening `name` crossed a mount point. Leaves the status of `fd` in `lastStat`. */
  readonly hasCrossedMount: (dir: number, name: string, fd: number) => boolean;
  readonly timestampTrust: (dir: number, device: number) => TimestampTrust;
};

type BatchCallOf<Call extends BatchCall["call"]> = Extract<BatchCall, { readonly call: Call }>;

/** @param buffer  scratch space for file content, at least as large as the largest file in a batch */
export function createBatchCallHandler(
  blake2b: Blake2b,
  buffer: Buffer,
  syscalls: BatchSyscalls,
): (call: BatchCall, isConfined: boolean) => FsValue {
  const { lastStat, loadStatByFd, open, hasCrossedMount } = syscalls;
  const digest = new Uint8Array(DIGEST_BYTES);

  function readFile(
    fd: number,
    { sizes, executable, expected }: BatchCallOf<"digest_names">,
    at: number,
  ): void {
    const size = sizes[at] ?? 0;
    loadStatByFd(fd);
    const isExecutable = (lastStat.mode() & EXECUTABLE_BIT) !== 0;
    if (lastStat.kind() !== "file" || lastStat.size() !== size || isExecutable !== executable[at])
      failBatch();
    if (expected !== undefined) {
      lastStat.putStamp(currentFingerprint, 0);
      if (!isSameExceptCtime(expected.stamps, expected.entries[at] ?? 0, currentFingerprint, 0)) failBatch();
    }
    readExactly(fd, buffer, 0, size, 0);
  }

  function digestNames(call: BatchCallOf<"digest_names">): Uint8Array {
    const { dir, names, sizes, blockBytes } = call;
    const blocks = sizes.reduce((sum, size) => sum + Math.ceil(size / blockBytes), 0);
    const hashes = new Uint8Array(blocks * DIGEST_BYTES);
    let hashOffset = 0;
    for (let at = 0; at < names.length; at++) {
      const size = sizes[at] ?? 0;
      assert(size <= buffer.length, "every file in a batch fits in the read buffer");
      const fd = open(dir, names[at] ?? "");
      try {
        readFile(fd, call, at);
      } finally {
        closeQuietly(fd);
      }
      for (let start = 0; start < size; start += blockBytes, hashOffset += DIGEST_BYTES)
        blake2b(buffer.subarray(start, Math.min(start + blockBytes, size)), hashes, hashOffset);
    }
    return hashes;
  }

  function readNames(
    { dir, names, offsets, lengths, hashes, into }: BatchCallOf<"read_names">,
    isConfined: boolean,
  ): Uint8Array {
    // Uninitialised memory is safe here, because the reads overwrite every byte.
    const bytes = lengths.reduce((sum, length) => sum + length, 0);
    const all = into ?? withHeadroom(Buffer.allocUnsafeSlow(HEADROOM_BYTES + bytes).buffer);
    let end = 0;
    let fd = -1;
    try {
      for (let at = 0; at < names.length; at++) {
        if (at === 0 || names[at] !== names[at - 1]) {
          if (fd >= 0) closeQuietly(fd);
          fd = -1;
          fd = open(dir, names[at] ?? "");
          if (!isConfined) loadStatByFd(fd);
          else if (hasCrossedMount(dir, names[at] ?? "", fd)) failBatch();
          if (lastStat.kind() !== "file") failBatch(); // Without this check, we could read from a device.
        }
        const start = end;
        end += lengths[at] ?? 0;
        readExactly(fd, all, start, end - start, offsets[at] ?? 0);
        if (hashes.length === 0) continue;
        blake2b(all.subarray(start, end), digest, 0);
        for (let byte = 0; byte < DIGEST_BYTES; byte++)
          if (digest[byte] !== hashes[at * DIGEST_BYTES + byte]) failBatch();
      }
    } finally {
      if (fd >= 0) closeQuietly(fd);
    }
    return all;
  }

  return (call, isConfined) => {
    switch (call.call) {
      case "stat_names":
        return call.stamped === undefined
          ? statNames(syscalls, call)
          : compareFingerprints(syscalls, call.dir, call.stamped);
      case "digest_names":
        return digestNames(call);
      case "read_names":
        return readNames(call, isConfined);
      default:
        return unreachable(call);
    }
  };
}

function statNames(
  { lastStat, loadStatAt, loadStatByFd, timestampTrust }: BatchSyscalls,
  { dir, names }: BatchCallOf<"stat_names">,
): BatchStat {
  const kinds: FileKind[] = [];
  const modes: number[] = [];
  const sizes: number[] = [];
  const modifiedMs: number[] = [];
  const settled: number[] = [];
  const cacheable: boolean[] = [];
  const count = Math.max(1, names.length);
  const stamps = new Uint32Array(count * FINGERPRINT_WORDS);
  const nowMs = Date.now();
  loadStatByFd(dir);
  const device = lastStat.device();
  const trust = timestampTrust(dir, device);
  const isLocal = trust !== "none";
  for (let at = 0; at < count; at++) {
    if (names.length > 0) loadStatAt(dir, names[at] ?? "");
    const kind = lastStat.kind();
    const changedMs = lastStat.changedMs();
    kinds.push(kind);
    modes.push(lastStat.mode());
    sizes.push(lastStat.size());
    modifiedMs.push(lastStat.modifiedMs());
    lastStat.putStamp(stamps, at * FINGERPRINT_WORDS);
    settled.push(isLocal ? settledAtMs(changedMs) : changedMs + COARSE_TICK_MS);
    cacheable.push(
      isLocal &&
        lastStat.device() === device && // A different device means a mount of unknown type.
        !(trust === "except_directories" && kind === "directory") &&
        // Do not cache a file whose ctime is a whole second. Reproducibly built file systems, such as squashfs layers,
        // use the same such time in every release.
        hasFraction(changedMs) &&
        nowMs - changedMs >= COARSE_TICK_MS,
    );
  }
  return { kinds, modes, sizes, modifiedMs, stamps, settledAtMs: settled, cacheable, nowMs, isLocal };
}

const currentFingerprint = new Uint32Array(FINGERPRINT_WORDS);

function compareFingerprints(
  { lastStat, loadStatAt, loadStatByFd }: BatchSyscalls,
  dir: number,
  { starts, bytes, stamps, plain: { set, clear } }: FingerprintQuery,
): Uint8Array {
  const same = new Uint8Array(starts.length - 1);
  const first = starts[0] ?? 0;
  const names = Buffer.from(bytes.buffer, bytes.byteOffset).toString("latin1", first, starts.at(-1));
  for (let nth = 0; nth < same.length; nth++) {
    const name = names.slice((starts[nth] as number) - first, (starts[nth + 1] as number) - first);
    try {
      if (name === "") loadStatByFd(dir);
      else loadStatAt(dir, name);
    } catch (error) {
      if (osErrorName(error) !== null) continue;
      throw error;
    }
    if (name !== "" && (lastStat.mode() & (set | clear)) !== set) continue;
    lastStat.putStamp(currentFingerprint, 0);
    let word = 0;
    while (word < FINGERPRINT_WORDS && currentFingerprint[word] === stamps[nth * FINGERPRINT_WORDS + word])
      word++;
    if (word === FINGERPRINT_WORDS && currentFingerprint[0] !== 0) same[nth] = 1;
  }
  return same;
}

function readExactly(fd: number, into: Uint8Array, start: number, length: number, offset: number): void {
  if (readFully(fd, into, length, offset, start) < length) failBatch(); // The file is shorter than expected.
}

/**
 * Fails the whole batch with a generic error. The caller then retries each file individually to find out which one
 * failed and why.
 */
function failBatch(): never {
  throw new ErrnoError("EIO");
}
