/**
 * The message that is signed for an upload: the CBOR array [path (text), image ID (32 bytes), timestamp (Unix time in
 * ms)].
 *
 * Ciruela 0.6.12 signs the same bytes, which `test/support/vectors/signature.json` verifies.
 */
import type { ImageId, VPath } from "../core/model/ids.ts";
import { fromHex } from "../core/base/text.ts";
import { encodeCbor } from "../core/wire/cbor/codec.ts";

export function uploadPayload(path: VPath, image: ImageId, timestamp: number): Uint8Array<ArrayBuffer> {
  return encodeCbor([path, fromHex(image), timestamp]);
}

/** The inputs of one Ed25519 verification, with a 32-byte key and a 64-byte signature. */
export type SignatureCheck = {
  readonly payload: Uint8Array;
  readonly signature: Uint8Array;
  readonly publicKey: Uint8Array;
};
