/**
 * The encoding of records.
 *
 * A record's payload is the CBOR array ["ciruela record", FIELDS], and a version's is [PATH, IMAGE, TIMESTAMP]. The first
 * item of one can never be that of the other, so neither signature passes as the other. A payload is stored and relayed as
 * the bytes that were signed, which preserves fields that this release does not know.
 */
import { copyOfBytes, toHex, concatChunks } from "../base/text.ts";
import {
  ENVIRONMENT_PATTERN,
  META_KEY_PATTERN,
  RECORD_BYTES_MAX,
  RECORD_KINDS,
  type SignedPayload,
  type SignedRecord,
  type Statement,
} from "../model/record.ts";
import type { BuildRef } from "../model/origin.ts";
import { ARRAY, BYTES, cborHead, decodeCbor, encodeCbor } from "./cbor/codec.ts";
import {
  type Codec,
  convert,
  listOf,
  Malformed,
  mapOf,
  oneOf,
  optional,
  refine,
  struct,
  tuple,
  validItemsOf,
  where,
} from "./cbor/schema.ts";
import { bytes, fixedHex, image, path, signature, text, unsigned } from "./cbor/value-codecs.ts";
import { SIGNATURES_MAX } from "./limits.ts";

const PAYLOAD_ITEMS_MAX = 1_000;
/** The last millisecond of the year 9999, after which a time has no RFC 3339 form. */
const TIME_MS_MAX = 253_402_300_799_999;

export const time = where(unsigned, (ms) => ms <= TIME_MS_MAX);
const meta = convert(
  mapOf(
    where(text, (key) => META_KEY_PATTERN.test(key)),
    text,
    "drop",
  ),
  (map): Readonly<Record<string, string>> => Object.fromEntries(map),
  (entries) => new Map(Object.entries(entries)),
);
export const ANNOTATIONS = {
  environment: optional(where(text, (name) => ENVIRONMENT_PATTERN.test(name))),
  expires: optional(time),
  message: optional(text),
  meta: optional(meta),
};
export const BUILD_REF: Codec<BuildRef> = struct({ id: image, commit: optional(text) });
const STATEMENT: Codec<Statement> = struct({
  kind: where(text, (kind) => kind !== RECORD_KINDS.version),
  path,
  time,
  image: optional(image),
  action: optional(text),
  base: optional(image),
  origin: optional(
    struct({ parent: optional(struct({ image, timestamp: time })), root: optional(BUILD_REF) }),
  ),
  step: optional(struct({ live: BUILD_REF, coming: optional(BUILD_REF) })),
  fallback: optional(image),
  fallbackExpires: optional(time),
  issued: optional(time),
  undo: optional(struct({ time, cause: text })),
  ...ANNOTATIONS,
});
const RECORD_PAYLOAD = tuple({ domain: oneOf(["ciruela record"]), statement: STATEMENT });
const VERSION_PAYLOAD = tuple({ path, image, time });

export function encodeStatement(statement: Statement): Uint8Array<ArrayBuffer> {
  return encodeCbor(RECORD_PAYLOAD.encode({ domain: "ciruela record", statement }));
}

/** Decodes the payload of a record or of a version. Returns null if it is malformed or too large. */
export function decodeStatement(payload: Uint8Array): Statement | null {
  const item = payload.length > RECORD_BYTES_MAX ? null : decodeCbor(payload, "refuse", PAYLOAD_ITEMS_MAX);
  if (item?.ok !== true) return null;
  const version = VERSION_PAYLOAD.decode(item.value);
  if (!(version instanceof Malformed)) return { kind: RECORD_KINDS.version, ...version };
  const record = RECORD_PAYLOAD.decode(item.value);
  return record instanceof Malformed ? null : record.statement;
}

export function decodeRecord({ payload, key, signature }: SignedPayload): SignedRecord | null {
  const statement = decodeStatement(payload);
  return statement === null ? null : { payload, key, signature, statement };
}

/** Returns 16 hex digits that identify a signed payload. They come from the scalar of its signature, which is uniformly distributed. */
export function recordIdOf({ signature }: SignedPayload): string {
  return toHex(signature.subarray(32, 40));
}

/** A payload is copied, so that it does not keep its frame alive. */
const payload = refine(bytes, copyOfBytes);
const signedPayload = tuple({ payload, key: fixedHex(32), signature });

/** Signed payloads whose content is decoded later, and only if they are new. */
export const SIGNED_PAYLOADS: Codec<readonly SignedPayload[]> = validItemsOf(signedPayload);

/**
 * Returns the same bytes as `SIGNED_PAYLOADS` in a fraction of the time, because it encodes each key only once. Every
 * deployment rewrites a bucket of the log, which has a hundred records if the log is full.
 */
export function encodeSignedPayloads(records: readonly SignedPayload[]): Uint8Array {
  // The bytes between a payload and its signature. The encoding of an empty payload ends after two bytes.
  const betweenOf = (key: string, signature: Uint8Array): Uint8Array =>
    encodeCbor(signedPayload.encode({ payload: new Uint8Array(), key, signature })).subarray(
      2,
      -signature.length,
    );
  const between = new Map<string, Uint8Array>();
  const parts: ArrayLike<number>[] = [cborHead(ARRAY, records.length)];
  for (const { payload, key, signature } of records) {
    const middle = between.get(key) ?? betweenOf(key, signature);
    between.set(key, middle);
    parts.push([ARRAY + 3, ...cborHead(BYTES, payload.length)], payload, middle, signature);
  }
  return concatChunks(parts);
}

/** The record of an upload. Its keys are among those that signed the version. */
export const ATTACHED_RECORD = struct({ payload, signatures: listOf(signature, SIGNATURES_MAX) });
/** The XOR of the IDs of a set of records. */
export const RECORD_DIGEST: Codec<string> = fixedHex(8);
