/**
 * Stores, loads and deletes index files in the database. An index is verified against its image ID whenever it is
 * loaded, because a power failure or an operator may have changed the file.
 */
import { type ImageId, parseImageId } from "../../core/model/ids.ts";
import { escapeBytes } from "../../core/index/format/escape.ts";
import { INDEX_BYTES_MAX } from "../../core/index/limits.ts";
import type { HashName, PackedIndex } from "../../core/index/packed.ts";
import { type IndexParseError, parseIndex } from "../../core/index/format/parse.ts";
import {
  type ParsedIndexText,
  parseIndexIncrementally,
  type VerifiedIndexText,
} from "../../core/index/format/incremental-parse.ts";
import {
  type ReusableIndexText,
  printIndexWithoutFooter,
  writeIndexFooter,
} from "../../core/index/format/print.ts";
import { findNonUtf8File } from "../../core/index/format/non-utf8-names.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import { okResult, type Result } from "../../core/base/result.ts";
import { byteString, compareText, toHex } from "../../core/base/text.ts";
import { putFile, readBoundedFile, moveToBackup } from "../io/atomic-file.ts";
import { FsFailure, type Handle, type RootName, type StorageRoutine } from "../io/syscall-types.ts";
import { digest, list, orElse, root, unlink } from "../io/syscalls.ts";
import { cacheParsedIndex, indexInMemory, findParsedIndex } from "./parsed-index-cache.ts";
import {
  INDEXES_PATH,
  isIndexDirectoryName,
  INDEX_SUFFIX,
  indexFile,
  indexDirectoryPath,
  indexPathOf,
} from "../io/on-disk-names.ts";
import { refuse } from "../io/storage-error.ts";
import type { DiskRequest } from "../disk-requests.ts";
import type { Release } from "../../core/model/release.ts";
import { ownTreeOf, readManifest, isDerivedImage } from "../../core/index/retain-manifest.ts";
import { usingDatabase, usingDatabaseAndParents, usingDatabaseIfPresent } from "../io/database-directory.ts";
import { hasLargeBlocks, statedBlockBytes } from "../../core/index/block-size.ts";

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
  before: ParsedIndexText | VerifiedIndexText | null = null,
): StorageRoutine<Result<PackedIndex, IndexParseError>> {
  const found = bodyOf(text);
  // Hash the index body in advance, because the parser is synchronous and cannot wait for the hash. If the text has no
  // body, the parser rejects it without using the `NO_DIGEST` placeholder.
  const bodyDigest = found === null ? NO_DIGEST : yield* digest(found.hashName, found.body);
  // The image ID covers only the body, so the cache lookup also compares the header and the footer.
  const headerAndFooter =
    byteString(text.subarray(0, found?.start ?? 0)) + byteString(text.subarray(-FOOTER_BYTES));
  const incremental =
    before === null ? null : parseIndexIncrementally(text, { image }, () => bodyDigest, before);
  if (before !== null && incremental !== null) {
    const since =
      "image" in before.index ? { since: { image: before.index.image, runs: incremental.runs } } : {};
    return okResult(cacheParsedIndex({ index: incremental.index, around: headerAndFooter, ...since }));
  }
  const known = toHex(bodyDigest) === image ? findParsedIndex(image, headerAndFooter) : null;
  if (known !== null) return okResult(known);
  const parsed = parseIndex(text, { image }, () => bodyDigest);
  return parsed.ok ? okResult(cacheParsedIndex({ index: parsed.value, around: headerAndFooter })) : parsed;
}

const NO_DIGEST = new Uint8Array(0); // An empty digest matches no image ID.

type IndexTextBody = { readonly hashName: HashName; readonly start: number; readonly body: Uint8Array };

function bodyOf(text: Uint8Array): IndexTextBody | null {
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
): StorageRoutine<PackedIndex> {
  const image = parseImageId(byteString(text.subarray(-FOOTER_BYTES, -1)));
  if (image === null) return refuse("index_invalid", "no footer");
  const parsed = yield* parseText(
    text,
    image,
    typeof like === "object" ? like : yield* readSimilarIndex(db, like),
  );
  return parsed.ok ? parsed.value : refuse("index_invalid", `${parsed.code} ${parsed.detail}`);
}

/** Verifies, parses and stores a received index. Its name becomes durable with the stage (`usingIndex`). */
export function* storeIndex(db: RootName, request: DiskRequest<"store_index">): StorageRoutine<PackedIndex> {
  const { image, text, like } = request;
  const parsed = yield* parseText(text, image, yield* readSimilarIndex(db, like));
  if (!parsed.ok) return refuse("index_invalid", `${parsed.code} ${parsed.detail}`);
  yield* usingDatabaseAndParents(db, indexPathOf(image), "create", (dir) =>
    putFile(dir, indexFile(image), text, TAG),
  );
  return parsed.value;
}

export function* loadIndex(db: RootName, image: ImageId): StorageRoutine<PackedIndex> {
  return (yield* readVerified(db, image)).index;
}

/** Loads an index, and runs `use` on it and on the directories that must be flushed before its image becomes visible. */
export function* usingIndex<T>(
  db: RootName,
  image: ImageId,
  use: (index: PackedIndex, directories: readonly Handle[]) => StorageRoutine<T>,
): StorageRoutine<T> {
  let isFound = false;
  try {
    return yield* usingDatabaseAndParents(db, indexPathOf(image), "fail", function* (dir, parents) {
      const { index } = (yield* readVerifiedIn(dir, image)) ?? refuse("index_missing", image);
      isFound = true;
      return yield* use(index, [dir, ...parents]);
    });
  } catch (failure) {
    if (isFound || !(failure instanceof FsFailure) || failure.code !== "missing") throw failure;
    yield* root(db); // A missing database is an error.
    return refuse("index_missing", image);
  }
}

/**
 * Returns a parsed index, from memory if possible, so it does not prove that the file is intact. Commits and
 * scrubs must use `loadIndex`.
 */
export function* loadCachedIndex(db: RootName, image: ImageId): StorageRoutine<PackedIndex> {
  return indexInMemory(image) ?? (yield* loadIndex(db, image));
}

/**
 * Returns the text of an index for sending to a peer, after verifying it against its image ID.
 * @param textOnly  reject an index that contains a file path that is not UTF-8
 * @param smallBlocksOnly  reject an index with large blocks
 */
export function* readIndexText(
  db: RootName,
  { image, textOnly, smallBlocksOnly }: DiskRequest<"read_index">,
): StorageRoutine<Uint8Array> {
  const { text, index } = yield* readVerified(db, image);
  if (smallBlocksOnly && hasLargeBlocks(index)) refuse("index_large_blocks", image);
  if (textOnly) rejectNonUtf8Paths(index);
  return text;
}

/**
 * Fails with `index_not_text` if the index contains a file path that is not UTF-8. The error detail is the escaped
 * path.
 */
export function rejectNonUtf8Paths(index: PackedIndex): void {
  const path = findNonUtf8File(index);
  if (path !== null) refuse("index_not_text", escapeBytes(path));
}

/** Returns the sorted names of the subdirectories that may contain index files. */
export function* listIndexDirectories(db: RootName): StorageRoutine<readonly string[]> {
  const names = yield* usingDatabaseIfPresent(db, INDEXES_PATH, list);
  return (names ?? []).filter(isIndexDirectoryName).toSorted(compareText);
}

/** Returns the image IDs of the indexes in one subdirectory. Files with other names are ignored. */
export function* listIndexes(
  db: RootName,
  { folder }: DiskRequest<"list_indexes">,
): StorageRoutine<readonly ImageId[]> {
  const names = yield* usingDatabaseIfPresent(db, indexDirectoryPath(folder), list);
  return (names ?? []).flatMap((name) => {
    const image = name.endsWith(INDEX_SUFFIX) ? parseImageId(name.slice(0, -INDEX_SUFFIX.length)) : null;
    return image === null || !image.startsWith(folder) ? [] : [image];
  });
}

/**
 * Deletes an index file. The deletion is not synced, because an index that reappears after a crash is simply deleted
 * again.
 */
export function* dropIndex(db: RootName, { image }: DiskRequest<"drop_index">): StorageRoutine<void> {
  yield* usingDatabaseIfPresent(db, indexPathOf(image), (dir) => unlink(dir, indexFile(image)));
}

/**
 * Reads a similar index to speed up parsing. Returns null if it is missing or corrupt, and leaves handling that to the
 * requests that need it.
 */
function* readSimilarIndex(
  db: RootName,
  image: ImageId | undefined,
): StorageRoutine<VerifiedIndexText | null> {
  const text = image === undefined ? null : yield* readUnverifiedIndex(db, image);
  if (image === undefined || text === null) return null;
  const parsed = yield* parseText(text, image);
  return parsed.ok ? { text, index: parsed.value } : null;
}

/** Returns the raw contents of an index file without verifying them, or null if the file cannot be read. */
export function* readUnverifiedIndex(db: RootName, image: ImageId): StorageRoutine<Uint8Array | null> {
  const file = yield* orElse(
    null,
    usingDatabase(db, indexPathOf(image), (dir) => readBoundedFile(dir, indexFile(image), INDEX_BYTES_MAX)),
  );
  return file?.kind === "bytes" ? file.bytes : null;
}

function* readVerified(db: RootName, image: ImageId): StorageRoutine<VerifiedIndexText> {
  const read = yield* usingDatabaseIfPresent(db, indexPathOf(image), (dir) => readVerifiedIn(dir, image));
  return read ?? refuse("index_missing", image);
}

function* readVerifiedIn(dir: Handle, image: ImageId): StorageRoutine<VerifiedIndexText | null> {
  const file = yield* readBoundedFile(dir, indexFile(image), INDEX_BYTES_MAX);
  if (file.kind === "missing") return null;
  if (file.kind === "bytes") {
    const parsed = yield* parseText(file.bytes, image);
    if (parsed.ok) return { text: file.bytes, index: parsed.value };
  }
  const backup = yield* moveToBackup(dir, indexFile(image), TAG);
  return refuse("index_missing", `the index did not match its ID, and was renamed to ${backup}`);
}

/** Serialises a tree whose block hashes are all known, and computes its image ID. */
export function* sealIndex(tree: IndexBody, older?: ReusableIndexText): StorageRoutine<VerifiedIndexText> {
  const { text, body } = printIndexWithoutFooter(tree, older);
  const image = toHex(yield* digest(tree.hashName, body)) as ImageId;
  writeIndexFooter(text, image);
  return { text, index: { ...tree, blockBytes: statedBlockBytes(tree), image, textBytes: text.length } };
}

/** Returns the release of an image, or null if it has no manifest. */
export function* identifyRelease(index: PackedIndex): StorageRoutine<Release | null> {
  const manifest = readManifest(index);
  if (manifest === null) return null;
  const own = (yield* sealIndex(ownTreeOf(index, manifest))).index;
  return { id: own.image, isDerived: isDerivedImage(index, own) };
}
