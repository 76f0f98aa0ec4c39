/**
 * Caches decoded gossip packets by their content after the header.
 *
 * All idle servers send the same message, so only one packet in a thousand needs decoding. Packets with any other
 * layout go to `decodePacket`, and the cache must always return the same result as that function.
 *
 *   (a3 .. a5) "machine_id" 50 ID "your_config" (f6 | 58 20 DIGEST) | "message" [...] ("features" TEXT) ("zone" TEXT)
 *                             head                                  |  tail
 */
import { dropOldest } from "../../base/bounded-map.ts";
import type { Digest, MachineId } from "../../model/ids.ts";
import { type Result, okResult } from "../../base/result.ts";
import { toHex, utf8Encode } from "../../base/text.ts";
import { type Packet, type PacketError, decodePacket } from "./packet-codec.ts";

const MACHINE_BYTES = 16;
const DIGEST_BYTES = 32;
const MAP_OF_3 = 0xa3;
const MAP_OF_5 = 0xa5;
const MACHINE = Uint8Array.of(0x6a, ...utf8Encode("machine_id"), 0x40 + MACHINE_BYTES);
const CONFIG = Uint8Array.of(0x6b, ...utf8Encode("your_config"));
const NULL = 0xf6;
const DIGEST = Uint8Array.of(0x58, DIGEST_BYTES);
const MACHINE_AT = 1 + MACHINE.length;
const CONFIG_AT = MACHINE_AT + MACHINE_BYTES;
const VALUE_AT = CONFIG_AT + CONFIG.length;
const DIGEST_AT = VALUE_AT + DIGEST.length;

const CACHE_ENTRIES_MAX = 128; // limits the cached bytes to 180 KB
const TAIL_BYTES_MAX = 1_400;

/**
 * Decoded packets with their tail bytes and field count, keyed by a hash of the tail. The oldest entry is evicted
 * first.
 */
const cache = new Map<
  number,
  {
    readonly mapHeader: number;
    readonly tail: Uint8Array;
    readonly content: Pick<Packet, "message" | "features" | "zone">;
  }
>();

/**
 * Decodes a packet like `decodePacket`, but may return objects that are shared with earlier results.
 *
 * @param machine  the expected sender; this string and `config`, the expected digest, are reused if they match
 */
export function decodePacketCached(
  bytes: Uint8Array,
  machine: MachineId | null,
  config: Digest,
): Result<Packet, PacketError> {
  const from = tailOf(bytes);
  if (from === null || bytes.length - from > TAIL_BYTES_MAX) return decodePacket(bytes);
  const hash = hashBytesFrom(bytes, from);
  const cached = cache.get(hash);
  if (
    cached?.mapHeader === bytes[0] &&
    cached?.tail.length === bytes.length - from &&
    matchesAt(cached.tail, bytes, from)
  )
    return okResult({
      machine: hexAt(bytes, MACHINE_AT, MACHINE_BYTES, machine) as MachineId,
      yourConfig: bytes[VALUE_AT] === NULL ? null : (hexAt(bytes, DIGEST_AT, DIGEST_BYTES, config) as Digest),
      ...cached.content,
    });
  const decoded = decodePacket(bytes);
  if (!decoded.ok) return decoded;
  const { message, features, zone } = decoded.value;
  const optionalFields = {
    ...(features === undefined ? {} : { features }),
    ...(zone === undefined ? {} : { zone }),
  };
  const mapHeader = MAP_OF_3 + Object.keys(optionalFields).length;
  if (bytes[0] !== mapHeader) return decoded; // do not cache a packet with extra fields, which are meant only for us
  dropOldest(cache, CACHE_ENTRIES_MAX - 1); // make space for the new entry
  cache.set(hash, { mapHeader, tail: bytes.slice(from), content: { message, ...optionalFields } });
  return decoded;
}

/** Returns the offset of the message after a standard packet header, or null if the header has any other layout. */
function tailOf(bytes: Uint8Array): number | null {
  const mapHeader = bytes[0] ?? 0;
  if (mapHeader < MAP_OF_3 || mapHeader > MAP_OF_5) return null;
  if (!matchesAt(MACHINE, bytes, 1) || !matchesAt(CONFIG, bytes, CONFIG_AT)) return null;
  if (bytes[VALUE_AT] === NULL) return VALUE_AT + 1;
  const end = DIGEST_AT + DIGEST_BYTES;
  return matchesAt(DIGEST, bytes, VALUE_AT) && bytes.length > end ? end : null;
}

function matchesAt(part: Uint8Array, bytes: Uint8Array, from: number): boolean {
  for (let at = 0; at < part.length; at++) if (bytes[from + at] !== part[at]) return false;
  return true;
}

/** Hashes the bytes from `from` onwards. Collisions are easy to forge, so callers must still compare the bytes. */
export function hashBytesFrom(bytes: Uint8Array, from: number): number {
  let hash = bytes.length - from;
  for (let at = from; at < bytes.length; at++) hash = Math.imul(hash ^ (bytes[at] as number), 0x01000193);
  return hash;
}

/** Encodes bytes as hex. If the result would equal `expected`, returns that string instead, to avoid an allocation. */
function hexAt(bytes: Uint8Array, from: number, count: number, expected: string | null): string {
  if (expected !== null && matchesHex(expected, bytes, from, count)) return expected;
  return toHex(bytes.subarray(from, from + count));
}

function matchesHex(text: string, bytes: Uint8Array, from: number, count: number): boolean {
  for (let at = 0; at < count; at++) {
    const byte = bytes[from + at] as number;
    if (text.charCodeAt(2 * at) !== digit(byte >> 4) || text.charCodeAt(2 * at + 1) !== digit(byte & 15))
      return false;
  }
  return true;
}

/** Returns the ASCII code of the lowercase hex digit for a value below 16. */
function digit(value: number): number {
  return value < 10 ? 0x30 + value : 0x57 + value;
}
