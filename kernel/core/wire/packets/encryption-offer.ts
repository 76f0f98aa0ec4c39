/**
 * The `sealed` flag, with which the sender of a plaintext packet offers to encrypt its datagrams.
 *
 * The flag is always the last field and always has the same bytes, so it is added and detected without encoding or
 * decoding the packet. Servers that do not know the field ignore it.
 */
import { utf8Encode } from "../../base/text.ts";

const NAME = "sealed";
const TRUE = 0xf5;
const OFFER = Uint8Array.of(0x60 + NAME.length, ...utf8Encode(NAME), TRUE);
/** First byte of an empty CBOR map. A map with up to 23 fields adds its field count to this byte. */
const MAP = 0xa0;
const FIELDS_MAX = 23;

/** Appends the `sealed` flag to an encoded packet. */
export function withEncryptionOffer(packet: Uint8Array): Uint8Array {
  const fieldCount = (packet[0] ?? 0) - MAP;
  if (fieldCount < 0 || fieldCount >= FIELDS_MAX) return packet;
  const bytes = new Uint8Array(packet.length + OFFER.length);
  bytes.set(packet);
  bytes.set(OFFER, packet.length);
  bytes[0] = MAP + fieldCount + 1;
  return bytes;
}

export function hasEncryptionOffer(packet: Uint8Array): boolean {
  const from = packet.length - OFFER.length;
  return from > 0 && OFFER.every((byte, at) => packet[from + at] === byte);
}
