/**
 * The hash table behind the verified-file cache (`reuse/verified-files.ts`). The file-system port owns one table per
 * process, and all storage threads share it.
 *
 * A record states that an inode had a given content while it had a given stat fingerprint. Its value is
 * `hash(fingerprint) XOR content key`, which has two consequences:
 *
 * - When we link, rename or unlink a file, which changes its ctime, `carryRecord` replaces the old fingerprint with the
 *   new one without knowing the content. A record that another process had already invalidated stays invalid.
 * - Threads need no lock. A torn or lost update leaves a value that matches nothing, and the file is read again.
 *
 * Consecutive inode numbers share a group of slots, so a small table touches few pages of its memory.
 */
import { isSameExceptCtime } from "../source/stat-fingerprints.ts";
import { CONTENT_KEY_WORDS, FINGERPRINT_WORDS } from "./syscall-types.ts";

/** Slots of three words: a non-zero tag that identifies the inode's group, and the 64-bit value. */
export type VerifiedFileTable = Uint32Array;

const SLOT_WORDS = 3;
const GROUP_BITS = 8;
const GROUP_SLOTS = 1 << GROUP_BITS;
/** Number of groups in which an inode's record may be. If all of them are taken, one record is evicted. */
const PROBES = 8;
/** First word of an exported table. Change it with the layout or the hash functions. */
const EXPORT_FORMAT = 0x7666_0001;
const EXPORT_HEADER_WORDS = 2;
const EXPORT_RECORD_WORDS = 1 + SLOT_WORDS;

/** Size of a server's table: 12 MiB for a million files. Only the pages that hold records use physical memory. */
export const VERIFIED_TABLE_BYTES = verifiedTableBytes(2 ** 20);

/** Returns the size of a table with at least this many slots. The table must start as zeroes. */
export function verifiedTableBytes(slots: number): number {
  return Math.ceil(slots / GROUP_SLOTS) * GROUP_SLOTS * SLOT_WORDS * Uint32Array.BYTES_PER_ELEMENT;
}

/** Returns true if the `nth` fingerprint is recorded with the content key number `key`. */
export function isRecorded(
  table: VerifiedFileTable,
  stamps: Uint32Array,
  keys: Uint32Array,
  nth: number,
  key = nth,
): boolean {
  const slot = findSlot(table, stamps, nth);
  if (slot < 0) return false;
  hashFingerprint(stamps, nth);
  return (
    table[slot + 1] === (hashLow ^ (keys[key * CONTENT_KEY_WORDS] as number)) >>> 0 &&
    table[slot + 2] === (hashHigh ^ (keys[key * CONTENT_KEY_WORDS + 1] as number)) >>> 0
  );
}

/** Returns true if the inode of the first fingerprint has a record, whether or not that is still valid. */
export function hasRecord(table: VerifiedFileTable, stamp: Uint32Array): boolean {
  return findSlot(table, stamp, 0) >= 0;
}

/** Records the `nth` fingerprint with the `nth` content key, replacing any earlier record of the inode. */
export function addRecord(
  table: VerifiedFileTable,
  stamps: Uint32Array,
  keys: Uint32Array,
  nth: number,
): void {
  const tag = tagOf(stamps, nth);
  const inode = stamps[nth * FINGERPRINT_WORDS + 1] as number;
  let slot = findSlot(table, stamps, nth);
  for (let probe = 0; slot < 0 && probe < PROBES; probe++) {
    const candidate = slotAt(table, tag, inode, probe);
    if (table[candidate] === 0) slot = candidate;
  }
  hashFingerprint(stamps, nth);
  if (slot < 0) slot = slotAt(table, tag, inode, (hashLow >>> 0) % PROBES);
  table[slot] = tag;
  table[slot + 1] = hashLow ^ (keys[nth * CONTENT_KEY_WORDS] as number);
  table[slot + 2] = hashHigh ^ (keys[nth * CONTENT_KEY_WORDS + 1] as number);
}

export function removeRecord(table: VerifiedFileTable, stamps: Uint32Array, nth: number): void {
  const slot = findSlot(table, stamps, nth);
  if (slot >= 0) table[slot] = 0;
}

/**
 * Carries a record across one of our own link, rename or unlink calls. Returns false, and leaves the record to expire,
 * if more than the ctime differs between the `nth` fingerprint in `before` and the fingerprint `after` the call.
 */
export function carryRecord(
  table: VerifiedFileTable,
  before: Uint32Array,
  nth: number,
  after: Uint32Array,
): boolean {
  if (!isSameExceptCtime(before, nth, after, 0)) return false;
  const slot = findSlot(table, before, nth);
  if (slot < 0) return true;
  hashFingerprint(before, nth);
  const low = hashLow;
  const high = hashHigh;
  hashFingerprint(after, 0);
  table[slot + 1] = (table[slot + 1] as number) ^ low ^ hashLow;
  table[slot + 2] = (table[slot + 2] as number) ^ high ^ hashHigh;
  return true;
}

/** Serialises the used slots in this machine's byte order. Returns no bytes for an empty table. */
export function exportRecords(table: VerifiedFileTable): Uint8Array {
  const used: number[] = [];
  for (let slot = 0; slot < table.length; slot += SLOT_WORDS) if (table[slot] !== 0) used.push(slot);
  if (used.length === 0) return new Uint8Array(0);
  const words = new Uint32Array(EXPORT_HEADER_WORDS + used.length * EXPORT_RECORD_WORDS);
  words.set([EXPORT_FORMAT, table.length]);
  let at = EXPORT_HEADER_WORDS;
  for (const slot of used) {
    words[at++] = slot;
    for (let word = 0; word < SLOT_WORDS; word++) words[at++] = table[slot + word] as number;
  }
  return new Uint8Array(words.buffer);
}

/**
 * Loads the output of `exportRecords`, and ignores bytes of another format. It needs no checksum, because a corrupt
 * record matches no file.
 */
export function importRecords(table: VerifiedFileTable, bytes: Uint8Array): void {
  const words = new Uint32Array(Math.floor(bytes.length / Uint32Array.BYTES_PER_ELEMENT));
  new Uint8Array(words.buffer).set(bytes.subarray(0, words.byteLength));
  if (words[0] !== EXPORT_FORMAT || words[1] !== table.length) return;
  for (let at = EXPORT_HEADER_WORDS; at + EXPORT_RECORD_WORDS <= words.length; at += EXPORT_RECORD_WORDS) {
    const slot = words[at] as number;
    if (slot >= table.length || slot % SLOT_WORDS !== 0) continue;
    for (let word = 0; word < SLOT_WORDS; word++) table[slot + word] = words[at + 1 + word] as number;
  }
}

/** Returns the position of the inode's slot in the table, or -1. */
function findSlot(table: VerifiedFileTable, stamps: Uint32Array, nth: number): number {
  const tag = tagOf(stamps, nth);
  const inode = stamps[nth * FINGERPRINT_WORDS + 1] as number;
  for (let probe = 0; probe < PROBES; probe++) {
    const slot = slotAt(table, tag, inode, probe);
    if (table[slot] === tag) return slot;
  }
  return -1;
}

/** Hashes the device and the inode number without its low bits, which select the slot within a group. */
function tagOf(stamps: Uint32Array, nth: number): number {
  const at = nth * FINGERPRINT_WORDS;
  const upper = scramble(scramble(stamps[at] as number) ^ (stamps[at + 2] as number));
  return scramble(upper ^ ((stamps[at + 1] as number) >>> GROUP_BITS)) >>> 0 || 1;
}

function slotAt(table: VerifiedFileTable, tag: number, inode: number, probe: number): number {
  const group = (scramble(tag + probe) >>> 0) % (table.length / (GROUP_SLOTS * SLOT_WORDS));
  return (group * GROUP_SLOTS + (inode & (GROUP_SLOTS - 1))) * SLOT_WORDS;
}

/** The result of `hashFingerprint`, which runs several times per file and therefore allocates nothing. */
let hashLow = 0;
let hashHigh = 0;

function hashFingerprint(stamps: Uint32Array, nth: number): void {
  let low = 1;
  let high = 2;
  for (let at = nth * FINGERPRINT_WORDS, end = at + FINGERPRINT_WORDS; at < end; at++) {
    const word = stamps[at] as number;
    low = Math.imul(low ^ (low >>> 16) ^ word, 0x85eb_ca6b);
    high = Math.imul((high ^ (high >>> 13)) + word, 0xc2b2_ae35);
  }
  hashLow = low;
  hashHigh = high;
}

/** A bijection on 32-bit words that spreads each input bit over the whole result. */
function scramble(word: number): number {
  const once = Math.imul(word ^ (word >>> 16), 0x85eb_ca6b);
  const twice = Math.imul(once ^ (once >>> 13), 0xc2b2_ae35);
  return twice ^ (twice >>> 16);
}
