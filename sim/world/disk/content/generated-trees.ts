/**
 * Generates the directory trees that scripts upload, and writes them to a client's disk.
 *
 * A tree is a pure function of its content number, file count and maximum file size. Each file is the common variant in
 * about half of the trees, so that a replacement finds files to hard-link.
 */
import { randomBelow, chance, keyedPrng, nextUint32, type Prng } from "../../../../kernel/core/base/prng.ts";
import type {
  FileName,
  Handle,
  RootName,
  StorageRoutine,
} from "../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../kernel/storage/io/syscalls.ts";
import { SCAN_CACHE_SUFFIX } from "../../../../kernel/storage/source/digest-cache.ts";
import { runRoutine } from "../../../../kernel/storage/io/interpreter.ts";
import {
  byteStringOfText,
  bytesOf,
  type ByteString,
  equalBytes,
  textOfByteString,
  concatChunks,
} from "../../../../kernel/core/base/text.ts";
import type { SimDisk } from "../disk.ts";
import type { Content, ContentEntry } from "./content-types.ts";
import { drawnEntriesOf } from "./drawn-entries.ts";
import { EDITED_CONTENTS, editedTreeOf } from "./edited-trees.ts";
import { PAGED_CONTENTS, pagedTreeOf } from "./paged-trees.ts";

export type { Content, ContentEntry };

const UNUSUAL_NAMES = ["plain", "two words", "tab\there", "new\nline", "ünï", "back\\slash", "-dash", "#7"];
const LONG_NAME = "long".repeat(63); // 252 bytes, just under the usual limit of 255
/** Pairs of names that collide on file systems that ignore case or normalise Unicode. */
const COLLIDING_NAMES = ["Same", "same", "u\u0308", "\u00fc", "a;", "a\u037e"];
/** Content numbers from this value up include a file name that is not UTF-8, which crashes Ciruela 0.6.12 servers. */
export const NON_UTF8_CONTENT_MIN = 1_000;
/** Files with this index or higher are spread over 90 directories instead of 3, as in a large project. */
const MANY_FILES = 180;
const BLOCK_BYTES = 32_768;
/** Content numbers from this value up include two file names that differ only in case. */
export const COLLIDING_CONTENT_MIN = 900;

/**
 * The range of content numbers that are small variations of one tree. Each bit of the offset from `from` toggles one
 * change.
 */
export const SMALL_CHANGE_CONTENTS = { from: 600, bits: 8 } as const;

/**
 * The content numbers that simulate a renamed directory: their trees have identical files, inside a directory named
 * after the number.
 */
export const RENAMED_CONTENTS = { from: 860, count: 40 } as const;

/** The content numbers whose files consist of hexadecimal digits, so that they are transferred compressed. */
export const TEXT_CONTENTS = { from: 400, count: 140 } as const;

/** Content `variant * step + N` is the tree of content N, plus the entries that `drawn-entries.ts` draws for the variant. */
export const CONTENT_VARIANTS = { step: 100_000, max: 9_999 } as const;

export function hasNonUtf8Name(number: number): boolean {
  return number % CONTENT_VARIANTS.step >= NON_UTF8_CONTENT_MIN;
}

export function fileOf(bytes: Uint8Array, executable = false): ContentEntry {
  return { kind: "file", bytes, executable };
}

export function contentOf(number: number, files: number, bytesMax: number): Content {
  const [variant, version] = [Math.floor(number / CONTENT_VARIANTS.step), number % CONTENT_VARIANTS.step];
  const fixed = fixedTreeOf(version, files, bytesMax, number);
  return variant === 0 ? fixed : new Map([...fixed, ...drawnEntriesOf(variant, version, bytesMax)]);
}

/** @param label the number that the file `number` contains, by which hooks recognise the tree */
function fixedTreeOf(number: number, files: number, bytesMax: number, label: number): Content {
  if (number >= RENAMED_CONTENTS.from && number < RENAMED_CONTENTS.from + RENAMED_CONTENTS.count)
    return renamedTree(number, files, bytesMax);
  if (number >= EDITED_CONTENTS.from && number < EDITED_CONTENTS.from + EDITED_CONTENTS.count)
    return editedTreeOf(number, files, bytesMax);
  if (number >= PAGED_CONTENTS.from && number < PAGED_CONTENTS.from + PAGED_CONTENTS.count)
    return pagedTreeOf(number, files, bytesMax);
  const bits = number - SMALL_CHANGE_CONTENTS.from;
  if (bits >= 0 && bits < 2 ** SMALL_CHANGE_CONTENTS.bits) return treeWithChanges(bits, files, bytesMax);
  const content = new Map<string, ContentEntry>();
  const prng = keyedPrng("tree", String(number));
  if (chance(prng, 1, 3)) content.set("empty", { kind: "directory" });
  if (chance(prng, 1, 6)) content.set(LONG_NAME, fileOf(randomBytes(prng, 100)));
  if (chance(prng, 1, 3)) content.set("link", { kind: "link", target: "sub0/missing" as ByteString });
  for (let file = 0; file < files; file++) {
    const version = chance(keyedPrng("version", String(number), String(file)), 1, 2)
      ? "common"
      : String(number);
    const directory = directoryOf(file);
    if (file % 4 !== 0 && !content.has(directory)) content.set(directory, { kind: "directory" });
    content.set(byteStringOfText(fileNameOf(file)), {
      kind: "file",
      bytes: asTextIfNumbered(number, bytesOfFile(number, version, file, bytesMax)),
      // Choose the mode independently of the content, so that some files with equal content cannot be hard-linked.
      executable: chance(keyedPrng("mode", String(number), String(file)), 1, 4),
    });
  }
  if (number >= COLLIDING_CONTENT_MIN) {
    for (const name of ["Alike", "ALIKE"]) content.set(name, fileOf(randomBytes(prng, 3)));
  }
  if (chance(keyedPrng("far", String(number)), 1, 8))
    content.set("far", { kind: "link", target: `${"../".repeat(30)}far` as ByteString });
  if (chance(keyedPrng("alike", String(number)), 1, 8))
    for (const name of COLLIDING_NAMES) content.set(byteStringOfText(name), fileOf(randomBytes(prng, 10)));
  if (number >= NON_UTF8_CONTENT_MIN) content.set("not\xfftext", fileOf(randomBytes(prng, 100)));
  // Add a file with the content number, so that trees differ even if all their other files are equal.
  content.set("number", fileOf(bytesOf(byteStringOfText(String(label)))));
  return content;
}

function renamedTree(number: number, files: number, bytesMax: number): Content {
  const content = new Map<string, ContentEntry>([[`named${number}`, { kind: "directory" }]]);
  for (let file = 0; file < files; file++) {
    const stream = keyedPrng("renamed", String(file));
    const bytes = randomBytes(stream, 1 + randomBelow(stream, bytesMax + 1));
    content.set(`named${number}/file${file}`, fileOf(bytes));
  }
  return content;
}

function treeWithChanges(bits: number, files: number, bytesMax: number): Content {
  const content = new Map<string, ContentEntry>();
  const has = (bit: number): boolean => (bits & (1 << bit)) !== 0;
  function put(path: string, entry: ContentEntry): void {
    for (let end = path.indexOf("/"); end >= 0; end = path.indexOf("/", end + 1))
      content.set(path.slice(0, end), { kind: "directory" });
    content.set(path, entry);
  }
  function putFile(path: string, isModified = false, executable = false): void {
    const stream = keyedPrng("small change", path, String(isModified));
    put(path, fileOf(randomBytes(stream, 8 + randomBelow(stream, bytesMax + 1)), executable));
  }
  putFile("top", has(0));
  putFile("a/changed", has(1));
  putFile("a/deep/er/changed", has(2));
  if (has(3)) putFile("b/added");
  if (has(4)) putFile("a/deep/added/file");
  putFile("b/tool", false, has(5));
  put("c/link", { kind: "link", target: (has(6) ? "../a" : "missing") as ByteString });
  putFile(has(7) ? "c/either/file" : "c/either");
  for (const path of ["same", "a/same", "a/deep/same", "b/same", "still/same", "still/inner/same"])
    putFile(path);
  for (const path of ["b/empty", "still/empty"]) put(path, fileOf(new Uint8Array(0)));
  put("still/link", { kind: "link", target: "same" as ByteString });
  put("still/nothing", { kind: "directory" });
  for (let file = 0; file < files; file++) putFile(byteStringOfText(fileNameOf(file)));
  return content;
}

/** Returns the path of the file with this index, which is the same in every tree. */
export function fileNameOf(file: number): string {
  const name = `${UNUSUAL_NAMES[file % UNUSUAL_NAMES.length]}${file}`;
  return file % 4 === 0 ? name : `${directoryOf(file)}/${name}`;
}

function directoryOf(file: number): string {
  return `sub${file % (file < MANY_FILES ? 3 : 90)}`;
}

/** Maps each byte to a hexadecimal digit if the content number is one of `TEXT_CONTENTS`. */
function asTextIfNumbered(number: number, bytes: Uint8Array): Uint8Array {
  if (number < TEXT_CONTENTS.from || number >= TEXT_CONTENTS.from + TEXT_CONTENTS.count) return bytes;
  return bytes.map((byte) => "0123456789abcdef".charCodeAt(byte & 15));
}

/** Generates the content of a file. Some files duplicate another file, or have extra bytes prepended or inserted. */
function bytesOfFile(number: number, version: string, file: number, bytesMax: number): Uint8Array {
  const kind = randomBelow(keyedPrng("kind", String(number), String(file)), 8);
  if (kind === 2 && bytesMax >= 2 * BLOCK_BYTES) return withInsertion(number, file, bytesMax);
  const stream =
    kind === 0
      ? keyedPrng("file", "same", String(bytesMax))
      : keyedPrng("file", version, String(file), String(bytesMax));
  const bytes = randomBytes(stream, randomSize(stream, bytesMax));
  if (kind !== 1 || bytesMax < 2 * BLOCK_BYTES) return bytes;
  return concatChunks([randomBytes(keyedPrng("front", String(number), String(file)), BLOCK_BYTES), bytes]);
}

/**
 * Inserts random bytes into a fixed file at an offset that depends on the content number, which shifts all later
 * blocks.
 */
function withInsertion(number: number, file: number, bytesMax: number): Uint8Array {
  const bytes = randomBytes(keyedPrng("long", String(file)), bytesMax);
  const stream = keyedPrng("insertion", String(number), String(file));
  const inserted = randomBytes(stream, 1 + randomBelow(stream, Math.ceil(bytesMax / 8)));
  const at = randomBelow(stream, bytesMax + 1);
  return concatChunks([bytes.subarray(0, at), inserted, bytes.subarray(at)]);
}

/** Returns true if every name in the tree is valid UTF-8. */
export function hasOnlyUtf8Names(content: Content): boolean {
  for (const name of content.keys()) if (textOfByteString(name as ByteString) === null) return false;
  return true;
}

/** Returns true if two names in the tree differ only in case. */
export function hasCollidingNames(content: Content): boolean {
  return new Set([...content.keys()].map((name) => name.toLowerCase())).size < content.size;
}

export function contentBytes(content: Content): number {
  let bytes = 0;
  for (const entry of content.values()) if (entry.kind === "file") bytes += entry.bytes.length;
  return bytes;
}

/** Durably writes a generated tree to a root directory of the disk. */
export function writeGeneratedTree(disk: SimDisk, root: RootName, content: Content): void {
  runRoutine(disk, createEntries(root, content));
  const privateFile = content.get(PRIVATE_FILE);
  if (privateFile?.kind !== "file") return;
  modifyFile(disk, root, PRIVATE_FILE, (file) => calls.setMode(file, privateFile.executable ? 0o700 : 0o600));
}

function modifyFile(
  disk: SimDisk,
  root: RootName,
  path: string,
  modify: (file: Handle) => StorageRoutine<void>,
): void {
  const parts = path.split("/") as FileName[];
  const name = parts.pop() as FileName;
  const top = runRoutine(disk, calls.root(root));
  const routine = calls.usingPath(top, parts, (dir) => calls.using(calls.openForWrite(dir, name), modify));
  runRoutine(disk, routine);
}

/** Path of a file that is made unreadable to other users, so that the client warns about its permissions. */
const PRIVATE_FILE = byteStringOfText(fileNameOf(5));

/** Fills the client's cache directory with scan caches, as if many other directories had been uploaded. */
export function writeStaleScanCaches(disk: SimDisk, directory: RootName): void {
  const dir = runRoutine(disk, calls.root(directory));
  for (let nth = 0; nth < STALE_SCAN_CACHES; nth++) {
    const name = `other${nth}${SCAN_CACHE_SUFFIX}` as FileName;
    runRoutine(disk, plantEntry(dir, name, fileOf(Uint8Array.of(nth))));
  }
}

const STALE_SCAN_CACHES = 40; // more than the client retains

function* createEntries(root: RootName, content: Content): StorageRoutine<void> {
  const top = yield* calls.root(root);
  for (const [path, entry] of content) {
    const parts = path.split("/") as FileName[];
    const name = parts.pop() as FileName;
    yield* calls.usingPath(top, parts, (dir) => plantEntry(dir, name, entry));
  }
  yield* calls.syncFileSystem(top);
}

/** Updates a tree in place from `before` to `content`, without touching entries that are unchanged. */
export function updateTreeInPlace(disk: SimDisk, root: RootName, before: Content, content: Content): void {
  const remaining = new Map(content);
  for (const [path, entry] of before) {
    const next = content.get(path);
    if (next !== undefined && isSameEntry(entry, next)) remaining.delete(path);
    else if (next?.kind === "file" && entry.kind === "file") {
      remaining.delete(path);
      modifyFile(disk, root, path, function* (file) {
        yield* calls.truncate(file, 0);
        yield* calls.write(file, 0, next.bytes);
        yield* calls.setMode(file, next.executable ? 0o755 : 0o644);
      });
    } else disk.deleteTree(root, path);
  }
  runRoutine(disk, createEntries(root, remaining));
}

/** Returns the entries of `content` that are missing or different in `before`. */
export function changedEntries(content: Content, before: Content): Content {
  return new Map([...content].filter(([path, entry]) => !isSameEntry(entry, before.get(path))));
}

export function isSameEntry(a: ContentEntry | undefined, b: ContentEntry | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  if (a.kind === "file" && b.kind === "file")
    return a.executable === b.executable && equalBytes(a.bytes, b.bytes);
  if (a.kind === "link" && b.kind === "link") return a.target === b.target;
  return a.kind === b.kind;
}

/** Creates one file, directory or symbolic link of a generated tree in `dir`. */
export function* plantEntry(dir: Handle, name: FileName, entry: ContentEntry): StorageRoutine<void> {
  if (entry.kind === "directory") return yield* calls.makeDirectory(dir, name);
  if (entry.kind === "link") return yield* calls.makeLink(dir, name, entry.target);
  return yield* calls.using(calls.createFile(dir, name), function* (file) {
    yield* calls.write(file, 0, entry.bytes);
    if (entry.executable) yield* calls.setMode(file, 0o755);
  });
}

/**
 * Returns a random file size, biased towards edge cases: empty, a whole number of blocks, or a block plus or minus one
 * byte.
 */
function randomSize(stream: Prng, bytesMax: number): number {
  const edges = [0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 1, 2 * BLOCK_BYTES];
  const edge = edges[randomBelow(stream, edges.length)] ?? 0;
  return edge <= bytesMax && chance(stream, 1, 3) ? edge : randomBelow(stream, bytesMax + 1);
}

export function randomBytes(stream: Prng, size: number): Uint8Array {
  const words = new Uint32Array(Math.ceil(size / 4));
  for (let at = 0; at < words.length; at++) words[at] = nextUint32(stream);
  return new Uint8Array(words.buffer).slice(0, size);
}
