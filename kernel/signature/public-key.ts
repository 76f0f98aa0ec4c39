/**
 * Validates Ed25519 public keys when they are loaded.
 *
 * Libraries disagree about signatures made with small-order points or non-canonical encodings. Rejecting such keys
 * ensures that every verifier reaches the same result.
 */
import { Point } from "@noble/ed25519";
import type { Brand } from "../brand.ts";
import { type Result, accepted, refused } from "../result.ts";
import { equalBytes, toHex } from "../text.ts";

/** A validated Ed25519 public key, as 64 lowercase hex digits. */
export type PublicKey = Brand<string, "PublicKey">;
export type PublicKeyRefusal = "bad_key" | "weak_key";

export function parsePublicKey(bytes: Uint8Array): Result<PublicKey, PublicKeyRefusal> {
  if (bytes.length !== 32) return refused("bad_key", `${bytes.length} bytes`);
  let point: Point;
  try {
    point = Point.fromBytes(bytes, true); // decode leniently, to distinguish a non-canonical point from an invalid one
  } catch {
    return refused("bad_key", "not a point");
  }
  if (point.isSmallOrder()) return refused("weak_key", "small order");
  if (!equalBytes(point.toBytes(), bytes)) return refused("weak_key", "not canonical");
  return accepted(toHex(bytes) as PublicKey);
}
