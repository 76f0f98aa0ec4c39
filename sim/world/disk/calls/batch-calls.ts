/**
 * Implements the batch calls for many small files as a sequence of single-file calls. Batching saves nothing on a
 * simulated disk.
 */
import { unreachable } from "../../../../kernel/core/base/assert.ts";
import {
  type FileName,
  type FileStat,
  type FsCall,
  FsFailure,
  type FsValue,
  type Handle,
  type BatchCall,
  type BatchWriteCall,
  FINGERPRINT_WORDS,
  type FingerprintQuery,
  type StorageRoutine,
} from "../../../../kernel/storage/io/syscall-types.ts";
import {
  createFile,
  digest,
  digestBlocks,
  openFile,
  orElse,
  read,
  setTimes,
  stat,
  statName,
  using,
  write,
} from "../../../../kernel/storage/io/syscalls.ts";
import { runRoutine } from "../../../../kernel/storage/io/interpreter.ts";
import { isSameExceptCtime } from "../../../../kernel/storage/source/stat-fingerprints.ts";
import { byteString, equalBytes, concatChunks } from "../../../../kernel/core/base/text.ts";
import { hashString } from "../../determinism/string-hash.ts";

const EXECUTABLE_BIT = 0o100;
const DIGEST_BYTES = 32;

/**
 * How far the timestamps of a file system fall short. With `recent`, some entries were changed just before they are
 * read, so their fingerprints cannot be cached, and some are racy. With `remote`, no fingerprint can be cached.
 */
export const STAMP_QUALITIES = ["recent", "remote"] as const;
export type StampQuality = (typeof STAMP_QUALITIES)[number];
const RECENT_ONE_IN = 4;

/** The disk's logical clock, which counts changes, and the quality of its timestamps if they are not perfect. */
type DiskClock = { readonly now: number; readonly quality: StampQuality | null };

export function performBatchCall(
  call: BatchCall,
  perform: (call: FsCall) => FsValue,
  clock: DiskClock,
): FsValue {
  return runRoutine({ perform }, runBatch(call, clock));
}

function* runBatch(call: BatchCall, { now, quality }: DiskClock): StorageRoutine<FsValue> {
  const { dir, names } = call;
  const parts: Uint8Array[] = [];
  switch (call.call) {
    case "stat_names": {
      if (call.stamped !== undefined) return yield* compareFingerprints(dir, call.stamped);
      const found: FileStat[] = names.length === 0 ? [yield* stat(dir)] : [];
      for (const name of names) found.push(yield* statName(dir, name));
      const isDrawn = ({ identity }: FileStat, oneIn: number): boolean =>
        quality !== null && hashString(`${identity} ${now}`).low % oneIn === 0;
      return {
        kinds: found.map(({ kind }) => kind),
        modes: found.map(({ mode }) => mode),
        sizes: found.map(({ size }) => size),
        modifiedMs: found.map(({ modifiedMs }) => modifiedMs),
        stamps: Uint32Array.from(found.flatMap((each) => [...stampOf(each)])),
        settledAtMs: found.map((each) => (isDrawn(each, 2 * RECENT_ONE_IN) ? now + 1 : each.changedMs)),
        cacheable: found.map((each) => quality !== "remote" && !isDrawn(each, RECENT_ONE_IN)),
        nowMs: now,
        isLocal: quality !== "remote",
      };
    }
    case "digest_names":
      for (const [at, name] of names.entries()) {
        const stamp = call.expected?.stamps.subarray((call.expected.entries[at] ?? 0) * FINGERPRINT_WORDS);
        const expected = { size: call.sizes[at] ?? 0, executable: call.executable[at] === true, stamp };
        parts.push(yield* using(openFile(dir, name), (file) => digestFile(file, expected, call.blockBytes)));
      }
      return concatChunks(parts);
    case "read_names":
      for (const [at, name] of names.entries()) {
        const [offset, length] = [call.offsets[at] ?? 0, call.lengths[at] ?? 0];
        const bytes = yield* using(openFile(dir, name), (file) => read(file, offset, length));
        const hash = call.hashes.subarray(at * DIGEST_BYTES, (at + 1) * DIGEST_BYTES);
        const hashMatches = call.hashes.length === 0 || equalBytes(yield* digest("blake2b/256", bytes), hash);
        if (bytes.length < length || !hashMatches) failBatch(call.call);
        parts.push(bytes);
      }
      return concatChunks(parts);
    default:
      return unreachable(call);
  }
}

export function performBatchWrite(call: BatchWriteCall, perform: (call: FsCall) => FsValue): FsValue {
  return runRoutine({ perform }, runBatchWrite(call));
}

function* runBatchWrite(call: BatchWriteCall): StorageRoutine<FsValue> {
  switch (call.call) {
    case "digest_ranges": {
      const digests: Uint8Array[] = [];
      let end = 0;
      for (const length of call.lengths)
        digests.push(yield* digest("blake2b/256", call.bytes.subarray(end, (end += length))));
      return concatChunks(digests);
    }
    case "write_names": {
      const created = new Uint8Array(call.parts.length);
      for (const [nth, { name, offset, bytes }] of call.parts.entries()) {
        if (offset !== 0) continue;
        const create = using(createFile(call.dir, name), function* (file) {
          yield* write(file, 0, bytes);
          yield* setTimes(file, call.ms);
          created[nth] = 1;
        });
        yield* orElse(undefined, create);
      }
      return created;
    }
    case "set_times_names":
      for (const [nth, name] of call.names.entries())
        yield* using(openFile(call.dir, name), (file) => setTimes(file, call.ms[nth] ?? 0));
      return undefined;
    default:
      return unreachable(call);
  }
}

function* compareFingerprints(
  dir: Handle,
  { starts, bytes, stamps, plain }: FingerprintQuery,
): StorageRoutine<FsValue> {
  const same = new Uint8Array(starts.length - 1);
  for (let nth = 0; nth < same.length; nth++) {
    const name = byteString(bytes.subarray(starts[nth], starts[nth + 1])) as FileName;
    const found = yield* orElse(null, name === "" ? stat(dir) : statName(dir, name));
    if (found === null || (name !== "" && (found.mode & (plain.set | plain.clear)) !== plain.set)) continue;
    const stamp = stampOf(found);
    if (stamp[0] !== 0 && stamp.every((word, at) => word === stamps[nth * FINGERPRINT_WORDS + at]))
      same[nth] = 1;
  }
  return same;
}

/**
 * Builds the stat fingerprint of a file. The simulated clock ticks on every change, so a fingerprint never misses one.
 */
export function stampOf({ identity, changed, size }: FileStat): Uint32Array {
  const [mtime, ctime] = changed.split(":");
  const words = [...identity.split(":"), 0, size, 0, mtime, 0, ctime].map(Number);
  return Uint32Array.from({ length: FINGERPRINT_WORDS }, (_, at) => words[at] ?? 0);
}

type ExpectedFile = {
  readonly size: number;
  readonly executable: boolean;
  readonly stamp: Uint32Array | undefined;
};

/** Hashes the blocks of one file. Calls are atomic here, so the file cannot change while it is being read. */
function* digestFile(file: Handle, expected: ExpectedFile, blockBytes: number): StorageRoutine<Uint8Array> {
  const found = yield* stat(file);
  const { kind, size, mode } = found;
  if (expected.stamp !== undefined && !isSameExceptCtime(expected.stamp, 0, stampOf(found), 0))
    return failBatch("digest_names");
  const isSame = size === expected.size && ((mode & EXECUTABLE_BIT) !== 0) === expected.executable;
  return kind === "file" && isSame
    ? yield* digestBlocks(file, 0, size, blockBytes)
    : failBatch("digest_names");
}

function failBatch(call: BatchCall["call"]): never {
  throw new FsFailure("io", call, "one of them is not as it should be");
}
