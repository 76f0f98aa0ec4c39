/**
 * Stores a voter's state under `votes/KEY/` in the database: `token`, `state`, and one record per path in `paths/`.
 *
 * A voter that has forgotten a grant must not vote as its former self. Its token is therefore derived from the inode
 * and change time of the `token` file, which no copy or restore preserves, and the file is created again if any other
 * file is missing or corrupt.
 */
import { blake2b } from "@noble/hashes/blake2.js";
import { byteStringOfText, bytesOf, toHex, concatChunks } from "../../core/base/text.ts";
import type { Grant, VoteRecord, VoterState } from "../../core/model/votes.ts";
import { encodeCbor, ARRAY, cborHead } from "../../core/wire/cbor/codec.ts";
import { type Codec, decodeFile } from "../../core/wire/cbor/schema.ts";
import { VOTE_ID_BYTES, VOTE_RECORD, VOTER_STATE, grant } from "../../core/wire/vote-codec.ts";
import type { DiskRequest } from "../disk-requests.ts";
import { putFiles, readBoundedFile, replaceFile } from "../io/atomic-file.ts";
import { SIGNATURES, TEMPORARY_PREFIX, VOTES, votesPathOf } from "../io/on-disk-names.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import {
  checkpoint,
  list,
  openDirectory,
  openFile,
  orElse,
  stat,
  sync,
  unless,
  unlink,
  using,
  usingMadePath,
  usingPath,
} from "../io/syscalls.ts";
import { removeTree } from "../io/remove-tree.ts";
import { memoiseByContent } from "../../core/base/memoise.ts";
import { usingCreatedDatabase } from "../io/database-directory.ts";

const TOKEN = "token" as FileName;
const STATE = "state" as FileName;
const PATHS = "paths" as FileName;
const FILE_BYTES_MAX = 2 * 1024 * 1024;
const TAG = "votes";

export type StoredVotes = { readonly state: VoterState; readonly records: readonly VoteRecord[] };

/** Returns the configured directories, among `keys`, for which this database has voter state, and cleans up the others. */
export function* listVotingDirectories(
  db: Handle,
  keys: readonly string[],
): StorageRoutine<readonly string[]> {
  const names: readonly string[] = (yield* unless("missing", using(openDirectory(db, VOTES), list))) ?? [];
  const voting = keys.filter((key) => names.includes(byteStringOfText(key)));
  if (voting.length < names.length) yield* orElse(undefined, removeAbandonedVotes(db, keys));
  return voting;
}

/**
 * Deletes the voter state of directories that are neither configured nor have state files. A directory that is only
 * missing from the configuration may return with its versions, and then needs its seat.
 */
function* removeAbandonedVotes(db: Handle, keys: readonly string[]): StorageRoutine<void> {
  yield* using(openDirectory(db, VOTES), function* (votes) {
    const stored = (yield* unless("missing", using(openDirectory(db, SIGNATURES), list))) ?? [];
    const kept = new Set<string>([...stored, ...keys.map(byteStringOfText)]);
    for (const name of (yield* list(votes)).filter((each) => !kept.has(each))) {
      // The token goes first, so that an interrupted removal cannot leave a voter with only some of its records.
      yield* using(openDirectory(votes, name), function* (dir) {
        yield* unless("missing", unlink(dir, TOKEN));
        yield* sync(dir);
      });
      yield* removeTree(votes, name);
    }
  });
}

/** Reads the voter state of a configured directory, and creates it if there is none. */
export function* loadVotes(
  db: RootName,
  { key, random }: DiskRequest<"load_votes">,
): StorageRoutine<StoredVotes> {
  return yield* usingCreatedDatabase(db, votesPathOf(key), function* (dir) {
    yield* removeTemporaryFiles(dir);
    const stored = yield* readFile(dir, STATE, VOTER_STATE);
    const found = yield* unless("missing", using(openDirectory(dir, PATHS), readRecords));
    const { records = [], corrupt = [] } = found ?? {};
    const isIntact = found !== null && corrupt.length === 0;
    if (stored !== null && isIntact && stored.token === (yield* unless("missing", readToken(dir)))) {
      // The previous process may have been killed before it synced a file that we are about to rely on.
      yield* using(openDirectory(dir, PATHS), sync);
      yield* sync(dir);
      return { state: stored, records };
    }
    yield* replaceFile(dir, TOKEN, bytesOf(byteStringOfText(random)), TAG);
    yield* usingMadePath(dir, [PATHS], function* (paths) {
      for (const name of corrupt) yield* unlink(paths, name);
      yield* sync(paths);
    });
    const epoch = stored?.epoch ?? null;
    const state = {
      token: yield* readToken(dir),
      epoch,
      activeIn: null,
      needsImages: false,
      wasSelfListed: false,
      promised: null,
      accepted: null,
    };
    yield* replaceFile(dir, STATE, encodeCbor(VOTER_STATE.encode(state)), TAG);
    return { state, records };
  });
}

type SaveRequest = DiskRequest<"save_votes">;
type EncodedRecord = SaveRequest["records"][number];
const encodedGrants = new WeakMap<Grant, Uint8Array>();

/**
 * Encodes a record before its write is requested. Consecutive records of a path share all but one of their grants, so
 * each grant is encoded only once, and one buffer passes to the storage thread instead of hundreds of objects.
 */
export function encodeVoteRecord(record: VoteRecord): EncodedRecord {
  const empty = encodeCbor(VOTE_RECORD.encode({ ...record, grants: [] }));
  // The empty list and the last field are as long as an array of that field's key and value.
  const listAt = empty.length - encodeCbor(["forgotten", record.forgotten]).length;
  const parts = [empty.subarray(0, listAt), cborHead(ARRAY, record.grants.length)];
  return {
    path: record.path,
    bytes: concatChunks([...parts, ...record.grants.map(encodeGrant), empty.subarray(listAt + 1)]),
  };
}

function encodeGrant(each: Grant): Uint8Array {
  let bytes = encodedGrants.get(each);
  if (bytes === undefined) encodedGrants.set(each, (bytes = encodeCbor(grant.encode(each))));
  return bytes;
}

export function decodeVoteRecord({ bytes }: EncodedRecord): VoteRecord | null {
  return decodeFile(VOTE_RECORD, bytes);
}

/** Durably writes the records and then the state, which may declare that the records are complete. */
export function saveVotes(db: RootName, request: SaveRequest): StorageRoutine<void> {
  return usingCreatedDatabase(db, votesPathOf(request.key), (dir) => saveVotesIn(dir, request));
}

function* saveVotesIn(dir: Handle, request: SaveRequest): StorageRoutine<void> {
  const { records, deleted = [], state } = request;
  if (records.length + deleted.length > 0)
    yield* usingPath(dir, [PATHS], (paths) => saveRecords(paths, request));
  if (state !== null) yield* replaceFile(dir, STATE, encodeCbor(VOTER_STATE.encode(state)), TAG);
}

function* saveRecords(paths: Handle, { records, deleted = [] }: SaveRequest): StorageRoutine<void> {
  for (const path of deleted) yield* unless("missing", unlink(paths, hashOf(path) as FileName));
  const files = records.map(({ path, bytes }) => ({ name: hashOf(path) as FileName, bytes }));
  yield* putFiles(paths, files, TAG);
  yield* sync(paths);
}

function* readRecords(paths: Handle): StorageRoutine<{ records: VoteRecord[]; corrupt: FileName[] }> {
  const found = { records: [] as VoteRecord[], corrupt: [] as FileName[] };
  for (const name of yield* removeTemporaryFiles(paths)) {
    if (!/^[0-9a-f]{32}$/.test(name)) continue;
    yield* checkpoint();
    const record = yield* readFile(paths, name, VOTE_RECORD);
    if (record !== null && hashOf(record.path) === name) found.records.push(record);
    else found.corrupt.push(name);
  }
  return found;
}

/** Removes the files of writes that a crash interrupted, and returns the names of the other entries. */
function* removeTemporaryFiles(dir: Handle): StorageRoutine<readonly FileName[]> {
  const names = yield* list(dir);
  for (const name of names) if (name.startsWith(TEMPORARY_PREFIX)) yield* unlink(dir, name);
  return names.filter((name) => !name.startsWith(TEMPORARY_PREFIX));
}

function* readFile<T>(dir: Handle, name: FileName, codec: Codec<T>): StorageRoutine<T | null> {
  const contents = yield* readBoundedFile(dir, name, FILE_BYTES_MAX);
  return contents.kind === "bytes" ? decodeFile(codec, contents.bytes) : null;
}

function* readToken(dir: Handle): StorageRoutine<string> {
  const contents = yield* readBoundedFile(dir, TOKEN, FILE_BYTES_MAX);
  const { identity, changed } = yield* using(openFile(dir, TOKEN), function* (file) {
    yield* sync(file); // The rename changed the inode's change time, which must survive a power failure.
    return yield* stat(file);
  });
  // The identity starts with the device number, which may differ after a reboot.
  const parts = identity.split(":");
  const inode = parts.slice(parts.length / 2).join(":");
  return hashOf(`${contents.kind === "bytes" ? toHex(contents.bytes) : ""} ${inode} ${changed}`);
}

function hashOf(text: string): string {
  return hashOfBytes(bytesOf(byteStringOfText(text)));
}
const hashOfBytes = memoiseByContent((bytes) => toHex(blake2b(bytes, { dkLen: VOTE_ID_BYTES })));
