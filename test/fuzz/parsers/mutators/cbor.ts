/**
 * Structure-aware CBOR mutations, whose results are mostly well-formed and so get past the decoder's initial
 * validation.
 *
 * Items are replaced, duplicated, moved, wrapped, or re-encoded with a longer or indefinite length. Invalid CBOR, and
 * every fourth input, goes to `mutateBytes` instead.
 */
import type { FuzzRandom } from "../random.ts";
import { type Mutator, mutateBytes } from "./bytes.ts";

/**
 * A CBOR data item. `width` is the size of the head's argument (0, 1, 2, 4 or 8 bytes), or null for an indefinite
 * length.
 */
type CborItem = {
  major: number;
  width: number | null;
  /** The value of an integer, tag or simple value. It is approximate above 2^53. */
  value: number;
  /** The content of a byte string or text string. */
  bytes: Uint8Array;
  /**
   * The children of a container (alternating keys and values for a map), or the chunks of an indefinite-length string.
   */
  items: CborItem[];
};

const DEPTH_MAX = 24;
const ITEMS_MAX = 2_000;
const TWO_32 = 2 ** 32;
const TWO_64 = 2 ** 64;
const NUMBERS = [0, 1, 15, 23, 24, 255, 256, 65_535, 65_536, TWO_32 - 1, TWO_32, 2 ** 53 - 1, 2 ** 53].concat(
  [2 ** 63, TWO_64, 1_700_000_000_000],
);
const NO_BYTES = new Uint8Array();
const LENGTHS = [0, 1, 15, 16, 17, 31, 32, 33, 63, 64, 65];
const PATHS = [
  "",
  "/",
  "/a",
  "/a/b",
  "/a/b/c",
  "//a",
  "/a/",
  "/a/.",
  "/a/../b",
  "a/b",
  "/a/\0",
  "/a/\n",
].concat(["/dir1/sub", `/a/${"x".repeat(256)}`, `/a${"/b".repeat(64)}`]);

/**
 * Creates a CBOR mutator.
 * @param words dictionary of strings that are meaningful in the format, such as field and variant names
 */
export function mutateCbor(words: readonly string[]): Mutator {
  const texts = [...words, ...PATHS, "__proto__", "constructor"].map((text) =>
    new TextEncoder().encode(text),
  );
  return (random, input, other) => {
    const tree = parse(input);
    if (tree === null || random.oneIn(4)) return mutateBytes(random, input, other);
    const top = { major: 4, width: 0, value: 0, bytes: NO_BYTES, items: [tree] };
    for (let more = 1 + random.below(3); more > 0; more--) mutateTree(random, top, other, texts);
    const out: WriteBuffer = { bytes: new Uint8Array(input.length * 2 + 1_024), at: 0 };
    for (const item of top.items) print(item, out);
    const bytes = out.bytes.slice(0, out.at);
    return random.oneIn(8) ? mutateBytes(random, bytes, other) : bytes;
  };
}

function mutateTree(
  random: FuzzRandom,
  top: CborItem,
  other: Uint8Array,
  texts: readonly Uint8Array[],
): void {
  const containers: CborItem[] = [];
  collect(top, containers);
  const container = random.pick(containers);
  const { items } = container;
  const at = random.below(items.length + 1);
  const item = items[at];
  const fresh = (): CborItem => {
    const list: CborItem[] = [];
    const tree = random.oneIn(3) ? parse(other) : null;
    if (tree === null) return randomItem(random, texts);
    collect(tree, list, true);
    return random.pick(list);
  };
  if (item === undefined) {
    if (container !== top) items.push(fresh());
    return;
  }
  switch (random.below(10)) {
    case 0:
      items[at] = fresh();
      return;
    case 1:
      items.splice(at, 1);
      return;
    case 2:
      items.splice(random.below(items.length + 1), 0, item);
      return;
    case 3: {
      const second = random.below(items.length);
      items[at] = items[second] ?? item;
      items[second] = item;
      return;
    }
    case 4:
      item.width = item.major >= 2 && item.major <= 5 && random.oneIn(3) ? null : random.pick([1, 2, 4, 8]);
      return;
    case 5:
      item.value = random.oneIn(2) ? random.pick(NUMBERS) : Math.max(0, item.value + random.below(3) - 1);
      return;
    case 6:
      item.bytes =
        item.bytes.length > 0 && random.oneIn(2)
          ? flipRandomBit(random, item.bytes)
          : resizeRandomly(random, item.bytes);
      return;
    case 7:
      items[at] = { ...leaf(random.pick([4, 5, 6]), random.below(64), NO_BYTES), items: [item, fresh()] };
      return;
    case 8:
      if (item.major === 2 || item.major === 3) item.major ^= 1;
      else if (item.major === 4 || item.major === 5) item.major ^= 1;
      else item.major = random.pick([0, 1, 6, 7]);
      return;
    default:
      items.splice(at, 0, leaf(3, 0, random.pick(texts)), fresh());
  }
}

function collect(item: CborItem, into: CborItem[], leaves = false): void {
  if (leaves || item.items.length > 0 || item.major === 4 || item.major === 5) into.push(item);
  for (const each of item.items) collect(each, into, leaves);
}

function leaf(major: number, value: number, bytes: Uint8Array): CborItem {
  return { major, width: 0, value, bytes, items: [] };
}

function randomItem(random: FuzzRandom, texts: readonly Uint8Array[]): CborItem {
  switch (random.below(7)) {
    case 0:
    case 1:
      return leaf(3, 0, random.pick(texts));
    case 2:
      return leaf(2, 0, new Uint8Array(random.pick(LENGTHS)).fill(random.below(256)));
    case 3:
      return leaf(0, random.pick(NUMBERS), NO_BYTES);
    case 4:
      return leaf(7, 20 + random.below(5), NO_BYTES);
    case 5:
      return leaf(random.pick([4, 5]), 0, NO_BYTES);
    default:
      return leaf(random.pick([1, 6, 7]), random.below(32), NO_BYTES);
  }
}

function flipRandomBit(random: FuzzRandom, bytes: Uint8Array): Uint8Array {
  const out = bytes.slice();
  const at = random.below(out.length);
  out[at] = (out[at] ?? 0) ^ (1 << random.below(8));
  return out;
}

function resizeRandomly(random: FuzzRandom, bytes: Uint8Array): Uint8Array {
  const out = new Uint8Array(
    random.oneIn(2) ? random.pick(LENGTHS) : Math.max(0, bytes.length - 1 + random.below(3)),
  );
  out.set(bytes.subarray(0, out.length));
  return out;
}

type ReadCursor = { readonly bytes: Uint8Array; at: number; items: number };

/**
 * Parses a single well-formed item of moderate size, or returns null. It shares no code with the decoder under test.
 */
function parse(bytes: Uint8Array): CborItem | null {
  const from: ReadCursor = { bytes, at: 0, items: 0 };
  const item = readItem(from, DEPTH_MAX);
  return from.at === bytes.length ? item : null;
}

function readItem(from: ReadCursor, depth: number): CborItem | null {
  const { bytes } = from;
  const head = bytes[from.at++];
  if (head === undefined || depth === 0 || ++from.items > ITEMS_MAX) return null;
  const major = head >> 5;
  const info = head & 31;
  if (info > 27 && info < 31) return null;
  const isIndefinite = info === 31;
  const width = isIndefinite ? null : info < 24 ? 0 : 1 << (info - 24);
  let value = info < 24 ? info : 0;
  for (let byte = 0; byte < (width ?? 0); byte++) value = value * 256 + (bytes[from.at++] ?? 0);
  if (from.at > bytes.length) return null;
  const item: CborItem = { major, width, value, bytes: NO_BYTES, items: [] };
  if (major < 2 || major === 7) return item;
  if (!isIndefinite && (major === 2 || major === 3)) {
    if (value > bytes.length - from.at) return null;
    item.bytes = bytes.subarray(from.at, from.at + value);
    from.at += value;
    return item;
  }
  const wanted = isIndefinite ? Number.POSITIVE_INFINITY : major === 6 ? 1 : major === 5 ? value * 2 : value;
  while (item.items.length < wanted) {
    if (isIndefinite && bytes[from.at] === 0xff) {
      from.at += 1;
      return item;
    }
    const inner = readItem(from, depth - 1);
    if (inner === null) return null;
    item.items.push(inner);
  }
  return item;
}

type WriteBuffer = { bytes: Uint8Array; at: number };

function put(out: WriteBuffer, byte: number): void {
  if (out.at === out.bytes.length) {
    const longer = new Uint8Array(out.bytes.length * 2);
    longer.set(out.bytes);
    out.bytes = longer;
  }
  out.bytes[out.at++] = byte;
}

function print(item: CborItem, out: WriteBuffer): void {
  const { major, items, bytes } = item;
  const string = major === 2 || major === 3;
  if (item.width === null && major >= 2 && major <= 5) {
    put(out, (major << 5) | 31);
    if (string && items.length === 0) print({ ...item, width: 0 }, out);
    for (const each of items) print(each, out);
    put(out, 0xff);
    return;
  }
  const length = major === 4 ? items.length : major === 5 ? Math.ceil(items.length / 2) : bytes.length;
  const value = string || major === 4 || major === 5 ? length : item.value;
  const minWidth = value < 24 ? 0 : value < 0x100 ? 1 : value < 0x1_0000 ? 2 : value < TWO_32 ? 4 : 8;
  const width = Math.max(minWidth, item.width ?? 0);
  put(out, (major << 5) | (width === 0 ? value : 24 + Math.log2(width)));
  for (let byte = width - 1; byte >= 0; byte--)
    put(out, value >= TWO_64 ? 0xff : Math.floor(value / 256 ** byte) % 256);
  if (string) for (let at = 0; at < bytes.length; at++) put(out, bytes[at] ?? 0);
  else for (const each of items) print(each, out);
  if (major === 5 && items.length % 2 === 1) put(out, 0xf6);
}
