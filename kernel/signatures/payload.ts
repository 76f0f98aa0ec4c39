/**
 * The message that is signed for an upload: the CBOR array [path (text), image ID (32 bytes), timestamp (Unix time in
 * ms)].
 *
 * Ciruela 0.6.12 signs the same bytes, which `test/support/vectors/signature.json` verifies.
 */
import type { ImageId, MachineId, VPath } from "../core/model/ids.ts";
import { fromHex } from "../core/base/text.ts";
import { encodeCbor } from "../core/wire/cbor/codec.ts";

export function uploadPayload(path: VPath, image: ImageId, timestamp: number): Uint8Array<ArrayBuffer> {
  return encodeCbor([path, fromHex(image), timestamp]);
}

export { decodeStatement, encodeStatement as recordPayload } from "../core/wire/record-codec.ts";

/** Returns the message that is signed for a change of voters. Its length and first item distinguish it from an upload. */
export function votersPayload(
  path: VPath,
  command: {
    readonly action: string;
    readonly epochId: string | null;
    readonly challenge: string;
    readonly machines: readonly MachineId[];
  },
): Uint8Array<ArrayBuffer> {
  const { action, epochId, challenge, machines } = command;
  return encodeCbor(["ciruela voters", path, action, epochId, challenge, machines]);
}

/** The inputs of one Ed25519 verification, with a 32-byte key and a 64-byte signature. */
export type SignatureCheck = {
  readonly payload: Uint8Array;
  readonly signature: Uint8Array;
  readonly publicKey: Uint8Array;
};
