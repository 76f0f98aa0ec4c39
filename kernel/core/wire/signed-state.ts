/**
 * A signed state: an image and the signatures that authorise it at a path. It is the content of a state file and of a
 * listing entry.
 */
import type { ImageId } from "../model/ids.ts";
import { utf8Length } from "../base/text.ts";

/** An Ed25519 signature (64 bytes, R and S) over `[path, image, timestamp]`. The timestamp is Unix time in ms. */
export type Signature = { readonly timestamp: number; readonly bytes: Uint8Array };

/** An image and its signatures, which are sorted by timestamp and then by bytes. */
export type SignedState = Provenance & {
  readonly image: ImageId;
  readonly signatures: readonly Signature[];
};
/** The earlier signatures of a re-signed image. They are never sent in listings, because peers cannot verify their role. */
export type Provenance = {
  /** The earliest signatures that this server knows. */
  readonly first?: Signing;
  /** The signatures of the last deployment, if the latest ones only restored or confirmed it. */
  readonly author?: Signing;
};
export type Signing = { readonly timestamp: number; readonly signatures: readonly Uint8Array[] };

/** The images of one base directory with their signed states, sorted by the UTF-8 bytes of their names. */
export type Listing = readonly (readonly [name: string, state: SignedState])[];

const IMAGE_BYTES = 56; // encoded size of an entry with all headers, excluding its name and signatures
const SIGNATURE_BYTES = 89;

/** Returns an upper bound on the encoded size of a listing entry with this name and number of signatures. */
export function listedBytes(name: string, signatures: number): number {
  return utf8Length(name) + IMAGE_BYTES + signatures * SIGNATURE_BYTES;
}
