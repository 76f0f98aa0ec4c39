/**
 * A signed state: an image and the signatures that authorise it at a path. It is the content of a state file and of a
 * listing entry.
 */
import { type ImageId, parseVPath } from "../model/ids.ts";
import type { Release } from "../model/release.ts";
import { utf8Length } from "../base/text.ts";
import { BAD_FIELD, type Codec, listOf, Malformed, struct, tuple, where } from "./cbor/schema.ts";
import { image, signature, unsigned } from "./cbor/value-codecs.ts";
import { ENTRIES_MAX } from "./limits.ts";

/** An Ed25519 signature (64 bytes, R and S) over `[path, image, timestamp]`. The timestamp is Unix time in ms. */
export type Signature = { readonly timestamp: number; readonly bytes: Uint8Array };

/** An image and its signatures, which are sorted by timestamp and then by bytes. */
export type SignedState = Provenance & {
  readonly image: ImageId;
  readonly signatures: readonly Signature[];
};
/** A server's own record of the origin of an image. It is never sent in listings, because peers cannot verify it. */
export type Provenance = {
  /** The earliest signatures that this server knows. */
  readonly first?: Signing;
  /** The signatures of the last deployment, if the latest ones only restored or confirmed it. */
  readonly author?: Signing;
  /** The release of an image that has a manifest. The server sets it when it prepares the image. */
  readonly release?: Release;
  /**
   * Set if the index has large blocks. Until the server has the index, this is the sender's unverified claim. It only decides
   * which peers are offered the version, so it does travel beside a listing.
   */
  readonly hasLargeBlocks?: true;
};

export function provenanceOf({ first, author, release, hasLargeBlocks }: Provenance): Provenance {
  return {
    ...(first && { first }),
    ...(author && { author }),
    ...(release && { release }),
    ...(hasLargeBlocks && { hasLargeBlocks }),
  };
}

export type Signing = { readonly timestamp: number; readonly signatures: readonly Uint8Array[] };

/** The images of one base directory with their signed states, sorted by the UTF-8 bytes of their names. */
export type Listing = readonly (readonly [name: string, state: SignedState])[];

/**
 * An image with at least one signature. Ciruela 0.6.12 appends a signature on every upload and never trims the list, so
 * we accept a long list here. Conflict resolution later keeps at most `SIGNATURES_MAX`.
 */
export const SIGNED_STATE: Codec<SignedState> = struct({
  image,
  signatures: where(
    listOf(tuple({ timestamp: unsigned, bytes: signature }), ENTRIES_MAX),
    ({ length }) => length > 0,
  ),
});

/** One invalid entry rejects the whole listing, because its digest would not match without that entry. */
export const LISTING: Codec<Listing> = {
  encode: () => new Map(), // a placeholder, which `encodeFrame` replaces with the output of `encodeListing`
  decode(value) {
    if (!(value instanceof Map)) return BAD_FIELD;
    if (value.size > ENTRIES_MAX) return new Malformed("too_many_entries");
    const listing: (readonly [string, SignedState])[] = [];
    for (const [name, each] of value) {
      const state = SIGNED_STATE.decode(each);
      if (typeof name !== "string" || state instanceof Malformed) return BAD_FIELD;
      if (name.includes("/") || parseVPath(`/${name}`) === null) return new Malformed("bad_path");
      listing.push([name, state]);
    }
    return listing;
  },
};

const IMAGE_BYTES = 56; // encoded size of an entry with all headers, excluding its name and signatures
const SIGNATURE_BYTES = 89;

/** Returns an upper bound on the encoded size of a listing entry with this name and number of signatures. */
export function listedBytes(name: string, signatures: number): number {
  return utf8Length(name) + IMAGE_BYTES + signatures * SIGNATURE_BYTES;
}
