/**
 * Stores the log of a configured directory under `records/KEY/` in the database: one file for each bucket, named after its
 * number, and the file `policy`. Older releases ignore them. Each file ends with the hash of its content.
 */
import { concatChunks, equalBytes } from "../../core/base/text.ts";
import type { SignedPayload } from "../../core/model/record.ts";
import { encodeCbor } from "../../core/wire/cbor/codec.ts";
import {
  type Codec,
  type Decoded,
  decodeFile,
  listOf,
  nullable,
  optional,
  struct,
} from "../../core/wire/cbor/schema.ts";
import { text, unsigned } from "../../core/wire/cbor/value-codecs.ts";
import { SIGNED_PAYLOADS, encodeSignedPayloads } from "../../core/wire/record-codec.ts";
import { type BackupReporter, moveToBackup, putFiles, readBoundedFile } from "../io/atomic-file.ts";
import { logPathOf, TEMPORARY_PREFIX } from "../io/on-disk-names.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import {
  checkpoint,
  digest,
  type FileContents,
  list,
  orElse,
  sync,
  unless,
  unlink,
  usingPath,
} from "../io/syscalls.ts";
import { usingCreatedDatabase } from "../io/database-directory.ts";

const POLICY_FILE = "policy" as FileName;
const FILE_BYTES_MAX = 64 * 1024 * 1024;
const HASH_BYTES = 32;
const TAG = "log";

const PERIOD_FIELDS = {
  requiredSignatures: unsigned,
  environment: nullable(text),
  since: unsigned,
  /** The latest timestamp of a peer's version or deletion that this policy has rejected. */
  rejectedUntil: optional(unsigned),
};
const PERIOD = struct(PERIOD_FIELDS);
const POLICY = struct({
  ...PERIOD_FIELDS,
  /** The previous policies, oldest first. */
  earlier: optional(listOf(PERIOD, Infinity)),
  /** The keys in the log that the server no longer accepts, and when it noticed that. */
  revoked: optional(listOf(struct({ key: text, at: unsigned }), Infinity)),
});
/** A policy, and when this server began to enforce it, in Unix milliseconds. */
export type PolicyPeriod = Decoded<typeof PERIOD>;
/** A directory's current policy, with its history. */
export type EnforcedPolicy = Decoded<typeof POLICY>;
export type StoredLog = {
  readonly records: readonly SignedPayload[];
  readonly policy: EnforcedPolicy | null;
};

/** The files to replace. */
export type LogWrite = {
  readonly key: string;
  readonly buckets: readonly { readonly number: number; readonly body: Uint8Array }[];
  readonly policy: EnforcedPolicy | null;
};

/** Reads a directory's log. A corrupt file is moved aside, and peers then supply its records. */
export function* loadLog(
  db: Handle,
  key: string,
  tag: string,
  report: BackupReporter,
): StorageRoutine<StoredLog> {
  function* load<T>(dir: Handle, name: FileName, codec: Codec<T>): StorageRoutine<T | null> {
    yield* checkpoint();
    const contents = yield* readBoundedFile(dir, name, FILE_BYTES_MAX);
    const bytes = contents.kind === "bytes" ? contents.bytes : new Uint8Array();
    const body = bytes.subarray(0, -HASH_BYTES);
    const isIntact = equalBytes(bytes.subarray(-HASH_BYTES), yield* digest("blake2b/256", body));
    const value = isIntact ? decodeFile(codec, body, Infinity) : null;
    if (value === null) {
      const backup = yield* moveToBackup(dir, name, tag);
      report(`/${key}: the log file ${name} is damaged; kept as ${backup}`, backup);
    }
    return value;
  }
  function* loadAll(dir: Handle): StorageRoutine<StoredLog> {
    const buckets: (readonly SignedPayload[])[] = [];
    let policy: EnforcedPolicy | null = null;
    for (const name of yield* list(dir)) {
      if (name.startsWith(TEMPORARY_PREFIX)) yield* orElse(undefined, unlink(dir, name));
      else if (name === POLICY_FILE) policy = yield* load(dir, name, POLICY);
      else if (/^\d{1,3}$/.test(name)) buckets.push((yield* load(dir, name, SIGNED_PAYLOADS)) ?? []);
    }
    // The previous process may have died before it synced a record, which we would then acknowledge as stored.
    yield* orElse(undefined, sync(dir));
    return { records: buckets.flat(), policy };
  }
  return (yield* unless("missing", usingPath(db, logPathOf(key), loadAll))) ?? { records: [], policy: null };
}

/** Encodes a bucket before its write is requested, because one buffer passes to a storage thread much faster than hundreds. */
export function encodeBucket(records: readonly SignedPayload[]): Uint8Array {
  return encodeSignedPayloads(records);
}

export function saveLog(db: RootName, write: LogWrite): StorageRoutine<void> {
  return usingCreatedDatabase(db, logPathOf(write.key), (dir) => saveLogIn(dir, write));
}

function* saveLogIn(dir: Handle, { buckets, policy }: LogWrite): StorageRoutine<void> {
  const files: FileContents[] = [];
  for (const { number, body } of buckets) files.push(yield* hashedFile(String(number), body));
  if (policy !== null) files.push(yield* hashedFile(POLICY_FILE, encodeCbor(POLICY.encode(policy))));
  yield* putFiles(dir, files, TAG);
  yield* sync(dir);
}

function* hashedFile(name: string, body: Uint8Array): StorageRoutine<FileContents> {
  return { name: name as FileName, bytes: concatChunks([body, yield* digest("blake2b/256", body)]) };
}
