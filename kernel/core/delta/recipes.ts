/**
 * Recipes for the `delta-recipes` feature. A block's recipe lists the ranges of it that an old version contains, and
 * where. One server searches for them, and servers with the same old version use its result, as with OSTree's static
 * deltas. `docs/dev/protocol.md` specifies the encoding.
 *
 * A recipe is untrusted input. It only selects bytes of the old version, and the block's hash decides whether the result
 * is used. The decoder must reject every path that could leave the old tree.
 */
import { type ByteString, byteString, bytesOf } from "../base/text.ts";
import type { FileRange } from "../index/blocks/file-ranges.ts";
import type { ImageId } from "../model/ids.ts";
import { RANGE_UNIT_BYTES } from "./ranges.ts";
import { appendVarint, type ByteCursor, readVarint } from "./varint.ts";

/** The bytes [`start`, `end`) of a block, which an old version has at `offset` in `file`. */
export type OldCopy = {
  readonly start: number;
  readonly end: number;
  readonly file: ByteString;
  readonly offset: number;
};

/** The encoded recipes of an image's blocks against the image `base`, by block number. */
export type RecipeTable = {
  readonly base: ImageId;
  readonly recipes: Map<number, ByteString>;
  bytes: number;
};

const RECIPES_RESPONSE_BYTES_MAX = 256 * 1024;
/** The memory limit of a table, which is about 50,000 recipes. Each server searches for further blocks itself. */
const TABLE_BYTES_MAX = 4 * 1024 * 1024;
const ENTRY_BYTES = 64;
const PATH_BYTES_MAX = 4_096;
const OFFSET_VARINT_BYTES_MAX = 7;
/** A path starts with a slash, and its components are valid file names. */
const PATH = /^(\/(?!\.\.?(\/|$))[^/\0]{1,255})+$/;

const UNKNOWN = "\0";
/** The two lengths that no path has, which stand for the block's own file and for the file of the previous copy. */
const OWN_FILE = 0;
const PREVIOUS_FILE = 1;

export function createRecipeTable(base: ImageId): RecipeTable {
  return { base, recipes: new Map(), bytes: 0 };
}

/** Adds the recipe of the block at `location`. A recipe without copies means that the block is new. */
export function addRecipe(
  table: RecipeTable,
  block: number,
  location: Omit<FileRange, "length">,
  copies: readonly OldCopy[],
): void {
  if (table.bytes >= TABLE_BYTES_MAX || copies.some(({ file }) => file.length > PATH_BYTES_MAX)) return;
  const bytes: number[] = [];
  appendVarint(bytes, copies.length + 1);
  let [units, previous] = [0, location.file];
  for (const { start, end, file, offset } of copies) {
    appendVarint(bytes, start / RANGE_UNIT_BYTES - units);
    units = Math.ceil(end / RANGE_UNIT_BYTES);
    appendVarint(bytes, units - start / RANGE_UNIT_BYTES);
    const shift = offset - location.offset - start;
    appendVarint(bytes, shift < 0 ? -2 * shift - 1 : 2 * shift);
    if (file === location.file || file === previous)
      bytes.push(file === location.file ? OWN_FILE : PREVIOUS_FILE);
    else {
      appendVarint(bytes, file.length);
      bytes.push(...bytesOf(file));
    }
    previous = file;
  }
  table.recipes.set(block, byteString(Uint8Array.from(bytes)));
  table.bytes += bytes.length + ENTRY_BYTES;
}

/** Encodes the recipes of as many of the blocks as fit into a response. */
export function encodeRecipes({ recipes }: RecipeTable, blocks: readonly number[]): Uint8Array {
  let text = "";
  for (const block of blocks) {
    const recipe = recipes.get(block) ?? UNKNOWN;
    if (text.length + recipe.length > RECIPES_RESPONSE_BYTES_MAX) break;
    text += recipe;
  }
  return bytesOf(text as ByteString);
}

/**
 * Decodes a response for the blocks at `locations`. Returns the copies of each block, or null for a block without a
 * recipe. Returns null if the response is malformed.
 */
export function decodeRecipes(
  bytes: Uint8Array,
  locations: readonly FileRange[],
): readonly (OldCopy[] | null)[] | null {
  if (bytes.length > RECIPES_RESPONSE_BYTES_MAX) return null;
  const cursor = { bytes, at: 0 };
  const recipes: (OldCopy[] | null)[] = [];
  for (const location of locations) {
    const header = cursor.at < bytes.length ? readVarint(cursor) : 0;
    const copies = header === null || header === 0 ? null : readCopies(cursor, header - 1, location);
    if (copies === null && header !== 0) return null;
    recipes.push(copies);
  }
  return cursor.at === bytes.length ? recipes : null;
}

function readCopies(cursor: ByteCursor, count: number, location: FileRange): OldCopy[] | null {
  const copies: OldCopy[] = [];
  while (copies.length < count) {
    const [skipped, units] = [readVarint(cursor), readVarint(cursor)];
    const shift = readVarint(cursor, OFFSET_VARINT_BYTES_MAX);
    const file = readFile(cursor, location.file, copies.at(-1)?.file ?? location.file);
    if (skipped === null || units === null || shift === null || file === null) return null;
    const start = (copies.at(-1)?.end ?? 0) + skipped * RANGE_UNIT_BYTES;
    const end = Math.min(location.length, start + units * RANGE_UNIT_BYTES);
    const offset = location.offset + start + (shift % 2 === 0 ? shift / 2 : -(shift + 1) / 2);
    if (end <= start || offset < 0) return null;
    copies.push({ start, end, file, offset });
  }
  return copies;
}

function readFile(cursor: ByteCursor, own: ByteString, previous: ByteString): ByteString | null {
  const length = readVarint(cursor);
  if (length === OWN_FILE || length === PREVIOUS_FILE) return length === OWN_FILE ? own : previous;
  if (length === null || length > PATH_BYTES_MAX || cursor.at + length > cursor.bytes.length) return null;
  const path = byteString(cursor.bytes.subarray(cursor.at, (cursor.at += length)));
  return PATH.test(path) ? path : null;
}
