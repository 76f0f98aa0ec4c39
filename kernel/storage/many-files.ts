/**
 * Batched stat, hash and read calls for the small files of one directory.
 *
 * A batch returns null if any file is not as expected or the call fails. The caller must then process each file
 * individually to find the error.
 */
import { assert } from "../assert.ts";
import type { IndexBody } from "../index/builder.ts";
import { KIND_DIRECTORY, KIND_EXECUTABLE, KIND_LINK } from "../index/packed.ts";
import { kindOf, ownNameOf, pathOf, sizeOf } from "../index/view.ts";
import type { ByteString } from "../text.ts";
import {
  type FileName,
  type FileStat,
  FILES_AT_ONCE,
  type FsValue,
  type Handle,
  type ManyCall,
  type NamesFound,
  SMALL_BYTES_MAX,
  type StorageProgram,
} from "./call.ts";
import { orElse, usingPath } from "./calls.ts";
import { partsOfPath } from "./names.ts";
import type { Blocks } from "./request.ts";

/** Maximum total size of the files hashed in one batch. That blocks the storage thread for a few milliseconds. */
const BYTES_AT_ONCE = 4 * 1024 * 1024;

/** Stats up to `FILES_AT_ONCE` names in a directory. With no names, it stats the open file or directory itself. */
export function* statNames(dir: Handle, names: readonly FileName[]): StorageProgram<NamesFound> {
  const found = yield { call: "stat_names", dir, names };
  assert(isFound(found), "stat_names returns a batch of stat results");
  return found;
}

export function findNames(dir: Handle, names: readonly FileName[]): StorageProgram<NamesFound | null> {
  return orElse(null, statNames(dir, names));
}

export type NameFound = Pick<FileStat, "kind" | "mode" | "size" | "modifiedMs">;

export function nthOf({ kinds, modes, sizes, modifiedMs }: NamesFound, nth: number): NameFound {
  return {
    kind: kinds[nth] ?? "other",
    mode: modes[nth] ?? 0,
    size: sizes[nth] ?? 0,
    modifiedMs: modifiedMs[nth] ?? 0,
  };
}

/**
 * Returns the entry numbers in [`from`, `to`) of small files that can be hashed in one batch, skipping entries that are
 * set to 1 in `known`.
 */
export function smallFiles(tree: IndexBody, from: number, to: number, known?: Uint8Array): readonly number[] {
  const files: number[] = [];
  if (tree.hashName !== "blake2b/256") return files;
  for (let at = from, bytes = 0; at < to && files.length < FILES_AT_ONCE; at++) {
    if (tree.directoryOf[at] !== tree.directoryOf[from]) break;
    if (known?.[at] === 1) continue;
    bytes += sizeOf(tree, at);
    if (bytes > BYTES_AT_ONCE || sizeOf(tree, at) > SMALL_BYTES_MAX) break;
    const kind = kindOf(tree, at);
    if (kind !== KIND_DIRECTORY && kind !== KIND_LINK) files.push(at);
  }
  return files;
}

/**
 * Hashes a batch of small files, returning 32 bytes per block in file order. `stamps` holds the expected fingerprints
 * of all entries in the tree.
 */
export function* digestSmall(
  top: Handle,
  tree: IndexBody,
  files: readonly number[],
  stamps?: Uint32Array,
): StorageProgram<Uint8Array | null> {
  return yield* inFolder(top, folderOf(pathOf(tree, files[0] ?? 0)), (dir) =>
    perform({
      call: "digest_names",
      dir,
      names: files.map((at) => ownNameOf(tree, at) as string as FileName),
      sizes: files.map((at) => sizeOf(tree, at)),
      executable: files.map((at) => kindOf(tree, at) === KIND_EXECUTABLE),
      blockBytes: tree.blockBytes,
      ...(stamps === undefined ? {} : { expected: { stamps, entries: files } }),
    }),
  );
}

type Ranges = Blocks & {
  /** The expected 32-byte hash of each range, or empty to skip verification. */ readonly hashes: Uint8Array;
};

/** Returns the consecutive blocks, starting at `from`, whose files are in the same directory. */
export function inOneFolder({ files, offsets, lengths, hashes }: Ranges, from: number): Ranges {
  const folder = folderOf(files[from]);
  let to = from + 1;
  while (to < files.length && to - from < FILES_AT_ONCE && folderOf(files[to]) === folder) to += 1;
  return {
    files: files.slice(from, to),
    offsets: offsets.slice(from, to),
    lengths: lengths.slice(from, to),
    hashes: hashes.subarray(from * 32, to * 32),
  };
}

/** Merges blocks that are adjacent in a file into single ranges, preserving the order of the bytes. */
export function sideBySide(blocks: Blocks): Blocks {
  const files: ByteString[] = [];
  const offsets: number[] = [];
  const lengths: number[] = [];
  let end = -1;
  for (const [at, file] of blocks.files.entries()) {
    const offset = blocks.offsets[at] ?? 0;
    const length = blocks.lengths[at] ?? 0;
    if (offset === end && file === files.at(-1)) lengths.push((lengths.pop() ?? 0) + length);
    else {
      files.push(file);
      offsets.push(offset);
      lengths.push(length);
    }
    end = offset + length;
  }
  return { files, offsets, lengths };
}

/** Reads a batch of ranges from the files of one directory, and returns them concatenated. */
export function* readSmall(top: Handle, asked: Ranges): StorageProgram<Uint8Array | null> {
  const { hashes } = asked;
  const { files, offsets, lengths } = hashes.length === 0 ? sideBySide(asked) : asked;
  const folder = folderOf(files[0]);
  const names = files.map((file) => file.slice(folder.length) as FileName);
  return yield* inFolder(top, folder, (dir) =>
    perform({ call: "read_names", dir, names, offsets, lengths, hashes }),
  );
}

export function joined(parts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> {
  const all = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0));
  let end = 0;
  for (const part of parts) {
    all.set(part, end);
    end += part.length;
  }
  return all;
}

function folderOf(file: ByteString | undefined): ByteString {
  return (file ?? "").slice(0, (file ?? "").lastIndexOf("/") + 1) as ByteString;
}

function* inFolder(
  top: Handle,
  folder: ByteString,
  use: (dir: Handle) => StorageProgram<FsValue>,
): StorageProgram<Uint8Array | null> {
  const made = yield* orElse(null, usingPath(top, partsOfPath(folder), use));
  assert(made === null || made instanceof Uint8Array, "a batched hash or read call returns bytes");
  return made;
}

function* perform(call: ManyCall): StorageProgram<FsValue> {
  return yield call;
}

function isFound(value: FsValue): value is NamesFound {
  return typeof value === "object" && "kinds" in value;
}
