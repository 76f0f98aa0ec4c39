/**
 * Batched file-system calls that stat, hash or read many small files of one directory at once.
 *
 * A tight loop over system calls handles a small file in a third of the time that a storage routine needs, because a
 * routine yields and allocates an object for every call.
 */
import * as fs from "node:fs";
import { assert, unreachable } from "../../kernel/assert.ts";
import {
  type FileKind,
  type FileName,
  type FsValue,
  type ManyCall,
  type NamesFound,
  STAMP_WORDS,
  type Stamped,
} from "../../kernel/storage/call.ts";
import { COARSE_TICK_MS, hasFraction, isSameExceptCtime, settledAtMs } from "../../kernel/storage/stamps.ts";
import type { Blake2b } from "../blake2b.ts";
import { closeQuietly } from "../os-error.ts";
import { LOCAL, OVERLAY } from "./file-system-types.ts";
import { ErrnoError, openat } from "./libc.ts";
import type { MountGuard } from "./mount-guard.ts";
import { last, lookAt, lookOpen } from "./stat.ts";

const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = fs.constants;
const O_CLOEXEC = 0o2000000; // Node's `fs.constants` does not include this flag.
const EXECUTABLE_BIT = 0o100;
const DIGEST_BYTES = 32;

const devices = new Map<number, number>();

/** Returns the file system type of a directory. The result is cached per device. */
function fileSystemOf(dir: number, device: number): number {
  const type = devices.get(device) ?? fs.statfsSync(`/proc/self/fd/${dir}`).type;
  devices.set(device, type);
  return type;
}

type Asked<Call extends ManyCall["call"]> = Extract<ManyCall, { readonly call: Call }>;

/** @param buffer  scratch space for file content, at least as large as the largest file in a batch */
export function createManyFiles(
  blake2b: Blake2b,
  buffer: Buffer,
  guard: MountGuard,
): (call: ManyCall, isConfined: boolean) => FsValue {
  const digest = new Uint8Array(DIGEST_BYTES);

  function readFile(fd: number, { sizes, executable, expected }: Asked<"digest_names">, at: number): void {
    const size = sizes[at] ?? 0;
    lookOpen(fd);
    const isExecutable = (last.mode() & EXECUTABLE_BIT) !== 0;
    if (last.kind() !== "file" || last.size() !== size || isExecutable !== executable[at]) refuse();
    if (expected !== undefined) {
      last.putStamp(stampNow, 0);
      if (!isSameExceptCtime(expected.stamps, expected.entries[at] ?? 0, stampNow, 0)) refuse();
    }
    readExactly(fd, buffer, 0, size, 0);
  }

  function digestNames(call: Asked<"digest_names">): Uint8Array {
    const { dir, names, sizes, blockBytes } = call;
    const blocks = sizes.reduce((sum, size) => sum + Math.ceil(size / blockBytes), 0);
    const hashes = new Uint8Array(blocks * DIGEST_BYTES);
    let place = 0;
    for (let at = 0; at < names.length; at++) {
      const size = sizes[at] ?? 0;
      assert(size <= buffer.length, "every file in a batch fits in the read buffer");
      const fd = open(dir, names[at]);
      try {
        readFile(fd, call, at);
      } finally {
        closeQuietly(fd);
      }
      for (let start = 0; start < size; start += blockBytes, place += DIGEST_BYTES)
        blake2b(buffer.subarray(start, Math.min(start + blockBytes, size)), hashes, place);
    }
    return hashes;
  }

  function readNames(
    { dir, names, offsets, lengths, hashes }: Asked<"read_names">,
    isConfined: boolean,
  ): Uint8Array {
    // Safe, because every byte is overwritten.
    const room = Buffer.allocUnsafeSlow(lengths.reduce((sum, length) => sum + length, 0));
    const all = new Uint8Array(room.buffer, room.byteOffset, room.length);
    let end = 0;
    let fd = -1;
    try {
      for (let at = 0; at < names.length; at++) {
        if (at === 0 || names[at] !== names[at - 1]) {
          if (fd >= 0) closeQuietly(fd);
          fd = -1;
          fd = open(dir, names[at]);
          if (!isConfined) lookOpen(fd);
          else if (guard.hasCrossed(dir, names[at] ?? "", fd, false)) refuse();
          if (last.kind() !== "file") refuse(); // Without this check, we could read from a device.
        }
        const start = end;
        end += lengths[at] ?? 0;
        readExactly(fd, all, start, end - start, offsets[at] ?? 0);
        if (hashes.length === 0) continue;
        blake2b(all.subarray(start, end), digest, 0);
        for (let byte = 0; byte < DIGEST_BYTES; byte++)
          if (digest[byte] !== hashes[at * DIGEST_BYTES + byte]) refuse();
      }
    } finally {
      if (fd >= 0) closeQuietly(fd);
    }
    return all;
  }

  return (call, isConfined) => {
    switch (call.call) {
      case "stat_names":
        return call.stamped === undefined ? statNames(call) : compareStamps(call.dir, call.stamped);
      case "digest_names":
        return digestNames(call);
      case "read_names":
        return readNames(call, isConfined);
      default:
        return unreachable(call);
    }
  };
}

function statNames({ dir, names }: Asked<"stat_names">): NamesFound {
  const kinds: FileKind[] = [];
  const modes: number[] = [];
  const sizes: number[] = [];
  const modifiedMs: number[] = [];
  const settled: number[] = [];
  const cacheable: boolean[] = [];
  const count = Math.max(1, names.length);
  const stamps = new Uint32Array(count * STAMP_WORDS);
  const nowMs = Date.now();
  lookOpen(dir);
  const device = last.device();
  const type = fileSystemOf(dir, device);
  const isLocal = LOCAL.has(type);
  for (let at = 0; at < count; at++) {
    if (names.length > 0) lookAt(dir, names[at] ?? "");
    const kind = last.kind();
    const changedMs = last.changedMs();
    kinds.push(kind);
    modes.push(last.mode());
    sizes.push(last.size());
    modifiedMs.push(last.modifiedMs());
    last.putStamp(stamps, at * STAMP_WORDS);
    settled.push(isLocal ? settledAtMs(changedMs) : changedMs + COARSE_TICK_MS);
    cacheable.push(
      isLocal &&
        last.device() === device && // A different device means a mount of unknown type.
        !(type === OVERLAY && kind === "directory") &&
        // Reproducible images, such as squashfs layers, give all releases the same whole-second timestamps.
        hasFraction(changedMs) &&
        nowMs - changedMs >= COARSE_TICK_MS,
    );
  }
  return { kinds, modes, sizes, modifiedMs, stamps, settledAtMs: settled, cacheable, nowMs, isLocal };
}

const stampNow = new Uint32Array(STAMP_WORDS);

function compareStamps(dir: number, { starts, bytes, stamps, plain: { set, clear } }: Stamped): Uint8Array {
  const same = new Uint8Array(starts.length - 1);
  const first = starts[0] ?? 0;
  const names = Buffer.from(bytes.buffer, bytes.byteOffset).toString("latin1", first, starts.at(-1));
  for (let nth = 0; nth < same.length; nth++) {
    const name = names.slice((starts[nth] as number) - first, (starts[nth + 1] as number) - first);
    try {
      if (name === "") lookOpen(dir);
      else lookAt(dir, name);
    } catch (error) {
      if (error instanceof ErrnoError) continue;
      throw error;
    }
    if (name !== "" && (last.mode() & (set | clear)) !== set) continue;
    last.putStamp(stampNow, 0);
    let word = 0;
    while (word < STAMP_WORDS && stampNow[word] === stamps[nth * STAMP_WORDS + word]) word++;
    if (word === STAMP_WORDS && stampNow[0] !== 0) same[nth] = 1;
  }
  return same;
}

/**
 * Opens a file for reading. This also succeeds for a directory or FIFO, which the following stat or first read detects.
 */
function open(dir: number, name: FileName | undefined): number {
  return openat(dir, name ?? "", O_RDONLY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC, 0);
}

function readExactly(fd: number, into: Uint8Array, start: number, length: number, offset: number): void {
  for (let got = 0; got < length; ) {
    const count = fs.readSync(fd, into, start + got, length - got, offset + got);
    if (count === 0) refuse(); // The file is shorter than expected.
    got += count;
  }
}

/** Fails the whole batch. The caller finds the file and the cause by retrying each file individually. */
function refuse(): never {
  throw new ErrnoError("EIO");
}
