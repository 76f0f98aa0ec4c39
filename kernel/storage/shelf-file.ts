/**
 * The file in which a client keeps an index that it has read, or a source for its next upload: the arrays of its tree, the stamp of each entry and the text of its
 * index, one after the other, behind a head with the length and the digest of each. Where one of these is wrong, or the format is another one, all count as absent.
 */
import type { IndexBody } from "../index/builder.ts";
import { BLOCK_BYTES } from "../index/packed.ts";
import { equalBytes } from "../text.ts";
import { type FileName, FsFailure, type Handle, type RootName, type StorageProgram } from "./call.ts";
import {
  createFile,
  digest,
  list,
  openFile,
  orElse,
  read,
  rename,
  root,
  setMode,
  stat,
  statName,
  unless,
  unlink,
  using,
  write,
} from "./calls.ts";

/** Where digests of one source are kept: a file of a folder that is the user's alone. */
export type Shelf = { readonly folder: RootName; readonly file: FileName };

/** `stamps`: `STAMP_WORDS` an entry; zeros where its bytes or names may change and its stamp does not. `text`: empty of a very large one. */
export type Kept = { readonly tree: IndexBody; readonly stamps: Uint32Array; readonly text: Uint8Array };

/** Of one source: 3 million blocks, or 800,000 small files. What has more is digested each time. */
export const SHELF_BYTES_MAX = 96 * 1024 * 1024;
/** Of all sources together; the oldest go first. */
export const SHELVES_MAX = 32;
export const SHELVES_BYTES_MAX = 256 * 1024 * 1024;

const MODE = 0o600;
export const SHELF_SUFFIX = ".digests";
const ASIDE = ".new";
/** "cird", the version of the format, a word that another byte order has otherwise, and the bytes of a block. */
const HEAD = [0x64726963, 3, 0x01020304, BLOCK_BYTES] as const;
/** The arrays of a tree in their order, the widest numbers first: so each begins at a multiple of its width. */
const ARRAYS = {
  sizes: Float64Array,
  stamps: Uint32Array,
  directoryStarts: Uint32Array,
  directoryOf: Uint32Array,
  nameStarts: Uint32Array,
  targetStarts: Uint32Array,
  firstBlocks: Uint32Array,
  hashes: Uint8Array,
  kinds: Uint8Array,
  directories: Uint8Array,
  names: Uint8Array,
  targets: Uint8Array,
  text: Uint8Array,
} as const;
type Arrays = Pick<IndexBody & Kept, keyof typeof ARRAYS>;
const NAMES = Object.keys(ARRAYS) as readonly (keyof Arrays)[];
const HASH_BYTES = 32;
const WORD = 4;
const DIGESTS_AT = Math.ceil((HEAD.length + NAMES.length) / 2) * 2 * WORD;
const START = DIGESTS_AT + NAMES.length * HASH_BYTES;

/** Null where it is absent, whatever the reason. */
export function* readShelf({ folder, file }: Shelf): StorageProgram<Kept | null> {
  const dir = yield* orElse(null, root(folder));
  const bytes = dir === null ? null : yield* orElse(null, using(openFile(dir, file), readOwn));
  return bytes === null ? null : yield* parse(bytes);
}

/** Of another user, or open to others: it may say anything. */
function* readOwn(file: Handle): StorageProgram<Uint8Array | null> {
  const { kind, size, mode, own } = yield* stat(file);
  const isOurs = kind === "file" && own && mode === MODE && size <= SHELF_BYTES_MAX;
  return isOurs ? yield* read(file, 0, size) : null;
}

function* parse(bytes: Uint8Array): StorageProgram<Kept | null> {
  if (bytes.length < START) return null;
  const whole = bytes.byteOffset % 8 === 0 ? bytes : Uint8Array.from(bytes);
  const buffer = whole.buffer as ArrayBuffer;
  const words = new Uint32Array(buffer, whole.byteOffset, DIGESTS_AT / WORD);
  if (HEAD.some((word, at) => words[at] !== word)) return null;
  const found: Partial<Record<keyof Arrays, unknown>> = {};
  let end = START;
  for (const [at, name] of NAMES.entries()) {
    const [start, count = 0] = [end, words[HEAD.length + at]];
    end += count * ARRAYS[name].BYTES_PER_ELEMENT;
    if (end > whole.length) return null;
    const made = yield* digest("blake2b/256", whole.subarray(start, end));
    if (!equalBytes(made, whole.subarray(DIGESTS_AT + at * HASH_BYTES).subarray(0, HASH_BYTES))) return null;
    found[name] = new ARRAYS[name](buffer, whole.byteOffset + start, count);
  }
  const { stamps, text, ...arrays } = found as Arrays;
  const counts = { entryCount: arrays.kinds.length, blockCount: arrays.hashes.length / HASH_BYTES };
  // A walk counts the bytes of what it copies itself.
  return {
    stamps,
    text,
    tree: { ...arrays, ...counts, hashName: "blake2b/256", blockBytes: BLOCK_BYTES, totalBytes: 0 },
  };
}

/** Whatever goes wrong, an upload goes on without. */
export function* writeShelf(shelf: Shelf, { tree, stamps, text }: Kept): StorageProgram<void> {
  const arrays: Arrays = { ...tree, stamps, text };
  const parts = NAMES.map((name) => bytesIn(arrays[name]));
  if (parts.reduce((sum, part) => sum + part.length, START) > SHELF_BYTES_MAX) {
    if (text.length > 0) yield* writeShelf(shelf, { tree, stamps, text: new Uint8Array() });
    return;
  }
  const head = new Uint8Array(START);
  head.set(bytesIn(Uint32Array.of(...HEAD, ...NAMES.map((name) => arrays[name].length))));
  for (const [at, part] of parts.entries())
    head.set(yield* digest("blake2b/256", part), DIGESTS_AT + at * HASH_BYTES);
  yield* orElse(null, replace(shelf, [head, ...parts]));
}

function bytesIn({ buffer, byteOffset, byteLength }: ArrayBufferView): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength);
}

/** Not synced: what a power cut leaves of it is found out by its digest. */
function* replace({ folder, file }: Shelf, parts: readonly Uint8Array[]): StorageProgram<void> {
  const dir = yield* root(folder);
  const aside = `${file}${ASIDE}` as FileName;
  yield* unless("missing", unlink(dir, aside)); // of a client that was killed
  try {
    yield* using(createFile(dir, aside), (made) => fill(made, parts));
    yield* unless("missing", unlink(dir, file)); // ext4 writes a file out at once when it takes the place of another one
    yield* rename(dir, aside, dir, file, "replace");
  } catch (failure) {
    if (failure instanceof FsFailure) yield* unless("missing", unlink(dir, aside));
    throw failure;
  }
  yield* dropOldest(dir, file);
}

function* fill(made: Handle, parts: readonly Uint8Array[]): StorageProgram<void> {
  yield* setMode(made, MODE);
  let end = 0;
  for (const part of parts) {
    yield* write(made, end, part);
    end += part.length;
  }
}

/** All but the one that was just written, until the rest is within its bounds. */
function* dropOldest(dir: Handle, newest: FileName): StorageProgram<void> {
  const others: { readonly name: FileName; readonly size: number; readonly modified: number }[] = [];
  for (const name of yield* list(dir)) {
    const isShelf =
      name !== newest && (name.endsWith(SHELF_SUFFIX) || name.endsWith(`${SHELF_SUFFIX}${ASIDE}`));
    const found = isShelf ? yield* unless("missing", statName(dir, name)) : null;
    if (found !== null) others.push({ name, size: found.size, modified: found.modified });
  }
  others.sort((a, b) => b.modified - a.modified);
  let bytes = (yield* statName(dir, newest)).size;
  for (const [at, { name, size }] of others.entries()) {
    bytes += size;
    if (at + 1 >= SHELVES_MAX || bytes > SHELVES_BYTES_MAX) yield* unless("missing", unlink(dir, name));
  }
}
