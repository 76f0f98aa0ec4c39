/**
 * Stores, loads and deletes index files in the database. An index is verified against its image ID whenever it is
 * loaded, because a power failure or an operator may have changed the file.
 */
import { type ImageId, parseImageId } from "../ids.ts";
import { escapeBytes } from "../index/escape.ts";
import { INDEX_BYTES_MAX } from "../index/limits.ts";
import type { HashName, PackedIndex } from "../index/packed.ts";
import { type IndexRefusal, parseIndex } from "../index/parse.ts";
import { type Older, parseAlike, type Verified } from "../index/parse-alike.ts";
import { type Printed, printUnsealed, seal } from "../index/print.ts";
import { fileWithoutText } from "../index/text-names.ts";
import type { IndexBody } from "../index/builder.ts";
import { accepted, type Result } from "../result.ts";
import { byteString, compareText, toHex } from "../text.ts";
import { readOwn, replaceFile, setAside } from "./own-file.ts";
import type { Handle, RootName, StorageProgram } from "./call.ts";
import { digest, list, orElse, root, unless, unlink, usingMadePath, usingPath } from "./calls.ts";
import { keepParsed, lentIndex, takeParsed } from "./parsed-indexes.ts";
import { INDEX_FOLDERS, isIndexFolder, INDEX_SUFFIX, indexFile, indexFolder, indexFolders } from "./names.ts";
import { refuse } from "./refusal.ts";
import type { DiskRequest } from "./request.ts";

const TAG = "index";
const LF = 0x0a;
const HEADER_BYTES_MAX = 4096;
const FOOTER_BYTES = 65;

/**
 * Parses an index text and verifies it against the image ID.
 * @param before  a similar index; if given, only the lines that differ from it are parsed
 */
function* parseText(
  text: Uint8Array,
  image: ImageId,
  before: Older | Verified | null = null,
): StorageProgram<Result<PackedIndex, IndexRefusal>> {
  const found = bodyOf(text);
  // Compute the digest first, because the parser needs it synchronously. A text without a body is rejected before the
  // digest is used.
  const made = found === null ? NO_DIGEST : yield* digest(found.hashName, found.body);
  // The image ID covers only the body, so the cache lookup also compares the header and the footer.
  const around = byteString(text.subarray(0, found?.start ?? 0)) + byteString(text.subarray(-FOOTER_BYTES));
  const alike = before === null ? null : parseAlike(text, { image }, () => made, before);
  if (before !== null && alike !== null) {
    const since = "image" in before.index ? { since: { image: before.index.image, runs: alike.runs } } : {};
    return accepted(keepParsed({ index: alike.index, around, ...since }));
  }
  const known = toHex(made) === image ? takeParsed(image, around) : null;
  if (known !== null) return accepted(known);
  const parsed = parseIndex(text, { image }, () => made);
  return parsed.ok ? accepted(keepParsed({ index: parsed.value, around })) : parsed;
}

const NO_DIGEST = new Uint8Array(0); // An empty digest matches no image ID.

type Body = { readonly hashName: HashName; readonly start: number; readonly body: Uint8Array };

function bodyOf(text: Uint8Array): Body | null {
  if (text.length > INDEX_BYTES_MAX) return null;
  const start = text.subarray(0, HEADER_BYTES_MAX).indexOf(LF) + 1;
  const hashName = byteString(text.subarray(0, start)).split(" ")[1];
  if (start === 0 || text.length < start + FOOTER_BYTES) return null;
  if (hashName !== "blake2b/256" && hashName !== "sha512/256") return null;
  return { hashName, start, body: text.subarray(start, text.length - FOOTER_BYTES) };
}

/** Parses an index that arrived without an image ID, and verifies it against the ID in its own footer. */
export function* checkIndex(
  db: RootName,
  { text, like }: DiskRequest<"check_index">,
): StorageProgram<PackedIndex> {
  const image = parseImageId(byteString(text.subarray(-FOOTER_BYTES, -1)));
  if (image === null) return refuse("index_invalid", "no footer");
  const parsed = yield* parseText(text, image, typeof like === "object" ? like : yield* readLike(db, like));
  return parsed.ok ? parsed.value : refuse("index_invalid", `${parsed.code} ${parsed.detail}`);
}

/** Verifies and parses a received index, and stores it durably. */
export function* storeIndex(db: RootName, request: DiskRequest<"store_index">): StorageProgram<PackedIndex> {
  const { image, text, like } = request;
  const parsed = yield* parseText(text, image, yield* readLike(db, like));
  if (!parsed.ok) return refuse("index_invalid", `${parsed.code} ${parsed.detail}`);
  yield* usingMadePath(yield* root(db), indexFolders(image), (dir) =>
    replaceFile(dir, indexFile(image), text, TAG),
  );
  return parsed.value;
}

export function* loadIndex(db: RootName, image: ImageId): StorageProgram<PackedIndex> {
  return (yield* readVerified(db, image)).index;
}

/**
 * Returns a parsed index, from the shared cache if possible, so it does not prove that the file is intact. Commits and
 * scrubs must use `loadIndex`.
 */
export function* knownIndex(db: RootName, image: ImageId): StorageProgram<PackedIndex> {
  return lentIndex(image) ?? (yield* loadIndex(db, image));
}

/**
 * Returns the text of an index for sending to a peer, after verifying it against its image ID.
 * @param textOnly  reject an index that contains a file path that is not UTF-8
 */
export function* readIndexText(
  db: RootName,
  { image, textOnly }: DiskRequest<"read_index">,
): StorageProgram<Uint8Array> {
  const { text, index } = yield* readVerified(db, image);
  if (textOnly) refuseNoText(index);
  return text;
}

/**
 * Fails with `index_not_text` if the index contains a file path that is not UTF-8. The error detail is the escaped
 * path.
 */
export function refuseNoText(index: PackedIndex): void {
  const path = fileWithoutText(index);
  if (path !== null) refuse("index_not_text", escapeBytes(path));
}

/** Returns the sorted names of the subdirectories that may contain index files. */
export function* listIndexFolders(db: RootName): StorageProgram<readonly string[]> {
  const names = yield* unless("missing", usingPath(yield* root(db), INDEX_FOLDERS, list));
  return (names ?? []).filter(isIndexFolder).toSorted(compareText);
}

/** Returns the image IDs of the indexes in one subdirectory. Files with other names are ignored. */
export function* listIndexes(
  db: RootName,
  { folder }: DiskRequest<"list_indexes">,
): StorageProgram<readonly ImageId[]> {
  const names = yield* unless("missing", usingPath(yield* root(db), indexFolder(folder), list));
  return (names ?? []).flatMap((name) => {
    const image = name.endsWith(INDEX_SUFFIX) ? parseImageId(name.slice(0, -INDEX_SUFFIX.length)) : null;
    return image === null || !image.startsWith(folder) ? [] : [image];
  });
}

/**
 * Deletes an index file. The deletion is not synced, because an index that reappears after a crash is simply deleted
 * again.
 */
export function* dropIndex(db: RootName, { image }: DiskRequest<"drop_index">): StorageProgram<void> {
  const folders = indexFolders(image);
  yield* unless(
    "missing",
    usingPath(yield* root(db), folders, (dir) => unlink(dir, indexFile(image))),
  );
}

/**
 * Reads a similar index to speed up parsing. Returns null if it is missing or corrupt, and leaves handling that to the
 * requests that need it.
 */
function* readLike(db: RootName, image: ImageId | undefined): StorageProgram<Verified | null> {
  const text = image === undefined ? null : yield* readUnverified(db, image);
  if (image === undefined || text === null) return null;
  const parsed = yield* parseText(text, image);
  return parsed.ok ? { text, index: parsed.value } : null;
}

/** Returns the raw contents of an index file without verifying them, or null if the file cannot be read. */
export function* readUnverified(db: RootName, image: ImageId): StorageProgram<Uint8Array | null> {
  const own = yield* orElse(
    null,
    usingPath(yield* root(db), indexFolders(image), (dir) => readOwn(dir, indexFile(image), INDEX_BYTES_MAX)),
  );
  return own?.kind === "bytes" ? own.bytes : null;
}

function* readVerified(db: RootName, image: ImageId): StorageProgram<Verified> {
  const read = yield* unless(
    "missing",
    usingPath(yield* root(db), indexFolders(image), (dir) => readIn(dir, image)),
  );
  return read ?? refuse("index_missing", image);
}

function* readIn(dir: Handle, image: ImageId): StorageProgram<Verified | null> {
  const own = yield* readOwn(dir, indexFile(image), INDEX_BYTES_MAX);
  if (own.kind === "missing") return null;
  if (own.kind === "bytes") {
    const parsed = yield* parseText(own.bytes, image);
    if (parsed.ok) return { text: own.bytes, index: parsed.value };
  }
  const backup = yield* setAside(dir, indexFile(image), TAG);
  return refuse("index_missing", `the index did not match its ID, and was renamed to ${backup}`);
}

/** Serialises a tree whose block hashes are all known, and computes its image ID. */
export function* sealIndex(tree: IndexBody, older?: Printed): StorageProgram<Verified> {
  const { text, body } = printUnsealed(tree, older);
  const image = toHex(yield* digest(tree.hashName, body)) as ImageId;
  seal(text, image);
  return { text, index: { ...tree, image, textBytes: text.length } };
}
