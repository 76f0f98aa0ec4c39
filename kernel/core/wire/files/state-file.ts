/**
 * Encodes state files and listings, and computes the digests that gossip compares.
 *
 * All three share one encoding, which must match ciruela 0.6.12 byte for byte or the digests would differ.
 * `test/support/vectors/state.json` and `basedir-hash.json` verify this.
 */
import { blake2b } from "@noble/hashes/blake2.js";
import type { Digest, VPath } from "../../model/ids.ts";
import { type Result, okResult, errorResult } from "../../base/result.ts";
import { compareText, equalBytes, fromHex, toHex, utf8Encode } from "../../base/text.ts";
import type { CanaryPlan } from "../../model/canary-plan.ts";
import { CANARY_PLAN } from "../canary-plan.ts";
import { cborMap, decodeCbor, encodeCbor } from "../cbor/codec.ts";
import {
  absentOr,
  advisory,
  type Decoded,
  inline,
  keyed,
  listOf,
  Malformed,
  omitWhen,
  orElse,
  orNull,
  type Struct,
  struct,
  where,
} from "../cbor/schema.ts";
import {
  checksum,
  checksumOfCbor,
  flag,
  image,
  marker,
  path,
  signature,
  text,
  unsigned,
} from "../cbor/value-codecs.ts";
import { BUILD_REF } from "../record-codec.ts";
import { type Listing, SIGNED_STATE, type SignedState, provenanceOf } from "../signed-state.ts";

/** The extra fields of an upload record: the tag of its staging directory, and the upload mode. */
const uploadRecord = struct({ stage: text, mode: orElse(text, "") });
export type UploadRecordFields = Decoded<typeof uploadRecord>;

/** The checksum covers only these fields, so that older releases, which do not know the others, can still verify it. */
const CHECKED_FIELDS = {
  state: inline(SIGNED_STATE),
  /**
   * The unvalidated fields of a pending upload. Null for a committed version, and in files written by ciruela 0.6.12.
   */
  pending: inline(orNull(uploadRecord)),
};
const FIELDS = {
  ...CHECKED_FIELDS,
  /** The canary plan, or null if this is not a canary release or the release has completed. */
  canary: omitWhen((plan) => plan === null, orNull(CANARY_PLAN)),
  /** Set in the record of a retained version that the `check` hook rejected. */
  isRejected: keyed("rejected", marker),
  /** See `RetainedTree` for these two. */
  passed: advisory(flag),
  root: advisory(BUILD_REF),
};
export type StateFile = Struct<typeof FIELDS> & {
  /**
   * The path that the file was written for, to detect a misplaced copy without a key. Null in files of ciruela 0.6.12.
   */
  readonly path: VPath | null;
};

const signing = advisory(
  struct({ timestamp: unsigned, signatures: where(listOf(signature, Infinity), ({ length }) => length > 0) }),
);
const CHECKED = struct(CHECKED_FIELDS);
const FILE = struct({
  ...FIELDS,
  first: signing,
  author: signing,
  release: advisory(struct({ id: image, isDerived: keyed("derived", flag) })),
  hasLargeBlocks: keyed("large_blocks", marker),
  path: absentOr(path),
  check: absentOr(checksum),
});

/**
 * Encodes a state file. `path`, `check`, `first`, `author`, `release`, `large_blocks` and the fields of an upload record are our additions, and are never
 * part of a listing. Ciruela 0.6.12 ignores them, and drops them when it rewrites the file.
 */
export function encodeState(
  path: VPath,
  state: SignedState,
  pending: UploadRecordFields | null = null,
  canary?: CanaryPlan,
  verdicts: Pick<StateFile, "isRejected" | "passed" | "root"> = {},
): Uint8Array<ArrayBuffer> {
  const check = checksumOfCbor(CHECKED.encode({ state, pending }));
  const additions = { canary: canary ?? null, ...verdicts, path, check };
  return encodeCbor(FILE.encode({ ...state, state, pending, ...additions }));
}

/**
 * Decodes a state file, which must have at least one signature, and verifies its checksum if present. Ignores unknown
 * fields.
 */
export function decodeStateFile(bytes: Uint8Array): Result<StateFile, "state_invalid"> {
  const decoded = decodeCbor(bytes, "refuse");
  if (!decoded.ok) return errorResult("state_invalid", decoded.code);
  const file = FILE.decode(decoded.value);
  if (file instanceof Malformed) {
    const hasState = !(SIGNED_STATE.decode(decoded.value) instanceof Malformed);
    return errorResult("state_invalid", hasState ? "damaged" : "not an image with signatures");
  }
  const { state, pending, canary, isRejected, passed, root, path = null, check } = file;
  if (check !== undefined && !equalBytes(check, checksumOfCbor(CHECKED.encode(file))))
    return errorResult("state_invalid", "damaged");
  return okResult({
    state: { ...state, ...provenanceOf(file) },
    pending,
    path,
    canary,
    ...(isRejected && { isRejected }),
    ...(passed !== undefined && { passed }),
    ...(root && { root }),
  });
}

export function decodeState(bytes: Uint8Array): Result<SignedState, "state_invalid"> {
  const file = decodeStateFile(bytes);
  return file.ok ? okResult(file.value.state) : file;
}

/**
 * Encodes a listing as a CBOR map, sorted by the UTF-8 bytes of the names. It writes the bytes directly, because cbor-x
 * is twenty times slower.
 *
 * @param starts  if given, receives the offset of each entry
 */
export function encodeListing(listing: Listing, starts?: number[]): Uint8Array<ArrayBuffer> {
  const sorted = isSorted(listing) ? listing : listing.toSorted(([a], [b]) => compareText(a, b));
  const names = sorted.map(([name]) => utf8Encode(name));
  let size = HEAD_BYTES_MAX;
  for (const [at, [, { signatures }]] of sorted.entries()) {
    size +=
      HEAD_BYTES_MAX * 2 + (names[at]?.length ?? 0) + STATE_HEAD.length + IMAGE_BYTES + SIGNATURES_KEY.length;
    for (const { bytes } of signatures) size += 1 + HEAD_BYTES_MAX * 2 + SIGNATURE_HEAD.length + bytes.length;
  }
  const out = { bytes: new Uint8Array(size), at: 0 };
  putHead(out, MAP, sorted.length);
  for (const [at, [, { image, signatures }]] of sorted.entries()) {
    const name = names[at] ?? new Uint8Array();
    starts?.push(out.at);
    putHead(out, TEXT, name.length);
    put(out, name);
    put(out, STATE_HEAD);
    put(out, fromHex(image));
    put(out, SIGNATURES_KEY);
    putHead(out, ARRAY, signatures.length);
    for (const { timestamp, bytes } of signatures) {
      putHead(out, ARRAY, 2);
      putHead(out, UNSIGNED, timestamp);
      put(out, SIGNATURE_HEAD);
      putHead(out, BYTES, bytes.length);
      put(out, bytes);
    }
  }
  return out.bytes.slice(0, out.at);
}

/** Returns the CBOR map header for a listing with this many entries. */
export function headOfListing(entries: number): Uint8Array {
  const out = { bytes: new Uint8Array(HEAD_BYTES_MAX), at: 0 };
  putHead(out, MAP, entries);
  return out.bytes.subarray(0, out.at);
}

const encodedListings = new WeakMap<Listing, Uint8Array>();

/**
 * Like `encodeListing`, but memoised per listing object for repeated responses. Never modify or transfer the result.
 */
export function encodeListingCached(listing: Listing): Uint8Array {
  const cached = encodedListings.get(listing);
  if (cached !== undefined) return cached;
  const bytes = encodeListing(listing);
  encodedListings.set(listing, bytes);
  return bytes;
}

function isSorted(listing: Listing): boolean {
  let before: string | null = null;
  for (const [name] of listing) {
    if (before !== null && compareText(before, name) > 0) return false;
    before = name;
  }
  return true;
}

export const [UNSIGNED, BYTES, TEXT, ARRAY, MAP] = [0x00, 0x40, 0x60, 0x80, 0xa0];
export const HEAD_BYTES_MAX = 9;
export const IMAGE_BYTES = 32;
/**
 * The fixed CBOR bytes that start every signed state: the header of a two-field map, the key `image`, and the header of
 * the 32-byte image ID.
 */
export const STATE_HEAD = Uint8Array.of(0xa2, 0x65, ...utf8Encode("image"), 0x58, IMAGE_BYTES);
export const SIGNATURES_KEY = Uint8Array.of(0x6a, ...utf8Encode("signatures"));
/** The CBOR prefix of a signature: a two-element array and the algorithm name. The signature bytes follow. */
export const SIGNATURE_HEAD = Uint8Array.of(0x82, 0x6b, ...utf8Encode("ssh-ed25519"));

type ByteWriter = { readonly bytes: Uint8Array<ArrayBuffer>; at: number };

function put(out: ByteWriter, bytes: Uint8Array): void {
  out.bytes.set(bytes, out.at);
  out.at += bytes.length;
}

/** Writes a CBOR header with the shortest encoding of `value` (RFC 8949, section 3). */
function putHead(out: ByteWriter, major: number, value: number): void {
  const size = value < 24 ? 0 : value < 0x100 ? 1 : value < 0x1_0000 ? 2 : value <= 0xffff_ffff ? 4 : 8;
  out.bytes[out.at] = major + (size === 0 ? value : 24 + Math.log2(size));
  let rest = value;
  for (let byte = size; byte > 0; byte--) {
    out.bytes[out.at + byte] = rest % 256;
    rest = Math.floor(rest / 256);
  }
  out.at += 1 + size;
}

export function digestOfListing(listing: Listing): Digest {
  return digestOf(encodeListing(listing));
}

/**
 * Returns the digest that packets carry as `your_config`: the hash of the sorted, distinct `/NAME` paths of all
 * directories.
 */
export function digestOfConfigList(paths: readonly VPath[]): Digest {
  return digestOf(encodeCbor([...new Set(paths)].toSorted(compareText)));
}

/** The directory settings whose hash is sent in `GetBaseDir` responses. Ciruela 0.6.12 ignores the hash on receipt. */
export type DirSettings = {
  readonly numLevels: number;
  readonly autoClean: boolean;
  readonly keepMinDirectories: number;
  readonly keepMaxDirectories: number;
  readonly keepRecentMs: number;
};

export function digestOfSettings(settings: DirSettings): Digest {
  return digestOf(
    encodeCbor(
      cborMap({
        num_levels: settings.numLevels,
        auto_clean: settings.autoClean,
        keep_min_directories: settings.keepMinDirectories,
        keep_max_directories: settings.keepMaxDirectories,
        keep_recent: settings.keepRecentMs,
      }),
    ),
  );
}

/** Returns the hash of the keep list's names for one base directory. */
export function digestOfKeepList(names: readonly string[]): Digest {
  return digestOf(encodeCbor([...new Set(names)].toSorted(compareText)));
}

export function digestOf(bytes: Uint8Array): Digest {
  return toHex(blake2b(bytes, { dkLen: 32 })) as Digest;
}
