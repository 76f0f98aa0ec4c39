/**
 * Recognises the eight Ed25519 points of small order by their encodings, without any curve arithmetic.
 *
 * Node.js 20 accepts a signature whose key or R is such a point, and Node.js 24.24 does not. We reject it before
 * either sees it, so that all servers agree. No RFC 8032 signer produces one: anyone can sign for such a key, and such
 * an R reveals the private key.
 */
import { fromHex } from "../core/base/text.ts";

const LAST_BYTE = 31;
const WITHOUT_SIGN_BIT = 0x7f;
/** In little-endian order: 0, 1, -1, the two of order 8, and the non-canonical encodings of 0 and 1. */
const Y_COORDINATES = [
  "0000000000000000000000000000000000000000000000000000000000000000",
  "0100000000000000000000000000000000000000000000000000000000000000",
  "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
  "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
  "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
  "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
  "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
].map((hex) => fromHex(hex));

/** Takes a public key, or a signature, which starts with R. */
export function startsWithSmallOrderPoint(bytes: Uint8Array): boolean {
  const last = (bytes[LAST_BYTE] ?? 0) & WITHOUT_SIGN_BIT;
  return Y_COORDINATES.some((y) => y.every((byte, at) => byte === (at === LAST_BYTE ? last : bytes[at])));
}
