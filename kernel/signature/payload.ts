/**
 * The signed bytes of an upload: the CBOR array [path: text, image: 32 bytes, timestamp: uint, milliseconds since
 * 1970], and nothing else. 0.6.12 signs the same bytes: `test/vectors/signature.json`.
 */
import type { ImageId, VPath } from "../ids.ts";
import { fromHex } from "../text.ts";
import { encodeCbor } from "../wire/cbor.ts";

export function uploadPayload(path: VPath, image: ImageId, timestamp: number): Uint8Array<ArrayBuffer> {
  return encodeCbor([path, fromHex(image), timestamp]);
}

/** One Ed25519 verification: 32-byte key and 64-byte signature. */
export type SignatureCheck = {
  readonly payload: Uint8Array;
  readonly signature: Uint8Array;
  readonly publicKey: Uint8Array;
};
