/**
 * Validates Ed25519 public keys when they are loaded.
 *
 * Libraries disagree about signatures made with small-order points or non-canonical encodings. Rejecting such keys
 * ensures that every verifier reaches the same result.
 */
import { Point } from "@noble/ed25519";
import type { Brand } from "../core/base/brand.ts";
import { type Result, okResult, errorResult } from "../core/base/result.ts";
import { equalBytes, toHex } from "../core/base/text.ts";

/** A validated Ed25519 public key, as 64 lowercase hex digits. */
export type PublicKey = Brand<string, "PublicKey">;
export type PublicKeyError = "bad_key" | "weak_key";

export function parsePublicKey(bytes: Uint8Array): Result<PublicKey, PublicKeyError> {
  if (bytes.length !== 32) return errorResult("bad_key", `${bytes.length} bytes`);
  let point: Point;
  try {
    point = Point.fromBytes(bytes, true); // decode leniently, to distinguish a non-canonical point from an invalid one
  } catch {
    return errorResult("bad_key", "not a point");
  }
  if (point.isSmallOrder()) return errorResult("weak_key", "small order");
  if (!equalBytes(point.toBytes(), bytes)) return errorResult("weak_key", "not canonical");
  return okResult(toHex(bytes) as PublicKey);
}
