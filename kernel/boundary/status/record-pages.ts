/** The JSON forms of records on a server's status pages, and their parsers. */
import { parseRfc3339, rfc3339 } from "../../core/base/rfc3339.ts";
import { fromBase64, toBase64 } from "../../core/base/text.ts";
import {
  type Annotations,
  annotationsOf,
  META_KEY_PATTERN,
  type SignedPayload,
} from "../../core/model/record.ts";
import {
  asObject,
  type Decoded,
  entriesOf,
  type JsonPage,
  listOf,
  number,
  object,
  optional,
  orElse,
  orNull,
  parsed,
  text,
  textOrNull,
  where,
  isJsonObject,
} from "./json-values.ts";
import type { Origin } from "../../core/model/origin.ts";
import { parseImageId } from "../../core/model/ids.ts";

/** Annotations in JSON. Every field is present, so that a script need not test for it. */
export type AnnotationsJson = {
  readonly message: string | null;
  readonly meta: Readonly<Record<string, string>>;
  readonly environment: string | null;
  readonly expires: string | null;
};

export function annotationsToJson({
  message,
  meta = {},
  environment,
  expires,
}: Annotations): AnnotationsJson {
  return {
    message: message ?? null,
    meta,
    environment: environment ?? null,
    expires: expires === undefined ? null : rfc3339(expires),
  };
}

/** Returns the field `record` of a version on a status page. It is absent if the version has no annotations. */
export function recordFieldOf(annotations: Annotations | null): { readonly record?: AnnotationsJson } {
  return annotations === null ? {} : { record: annotationsToJson(annotations) };
}

const time = parsed(text, parseRfc3339);
const annotationFields = orNull(
  object({
    message: optional(text),
    meta: entriesOf(text),
    environment: optional(text),
    expires: optional(time),
  }),
);

export function parseAnnotations(value: unknown): Annotations | null {
  const fields = value === undefined ? null : annotationFields(value);
  return (
    fields &&
    annotationsOf({
      ...fields,
      meta: Object.fromEntries(fields.meta.filter(([key]) => META_KEY_PATTERN.test(key))),
    })
  );
}

export type OriginJson = Omit<Origin, "parent"> & {
  readonly parent?: { readonly image: string; readonly timestamp: string };
};

export function originToJson({ parent, ...rest }: Origin): OriginJson {
  return { ...rest, ...(parent && { parent: { ...parent, timestamp: rfc3339(parent.timestamp) } }) };
}

const image = parsed(text, parseImageId);
const build = object({ id: image, commit: optional(text) });
const origin = object({ parent: optional(object({ image, timestamp: time })), root: optional(build) });
/** Parses the fields of a history row that state what its version was made from, and for. */
export const parseOriginFields = object({
  origin: (value: unknown) => (isJsonObject(value) ? origin(value) : undefined),
  step: optional(object({ live: build, coming: optional(build) })),
});

export const DELETIONS_LISTED_MAX = 100;
const PEER_NAMES_MAX = 1_000;
const pathRules = object({
  /** The time of the path's latest deletion. */
  deletedAt: orNull(time),
  /** The time at which the path's latest version expired. */
  expiredAt: orNull(time),
  requiredSignatures: orElse(number, 1),
  /** The peers that serve the path, and that would miss its records. */
  peersWithoutRecords: listOf(text, PEER_NAMES_MAX),
  /** The times of the path's recent deletions. Older servers report neither this field nor the following ones. */
  deletions: listOf(time, DELETIONS_LISTED_MAX),
  /** The timestamp of the newest version that the server has removed, for whatever reason. */
  removedUntil: orNull(time),
  appendOnly: (value: unknown) => value === true,
  /** Whether one key may let the path expire. */
  mayExpire: (value: unknown) => (typeof value === "boolean" ? value : null),
  /** With `auto-clean`, the age after which the server may remove the path. */
  keepRecentMs: orNull(number),
  /** When a rollback or `release stop` cancelled a version. Absent once a later version is live. */
  cancelledAt: orElse(time, undefined),
  /** Set if the server knows of a rollout, and would obey a `stop` record. */
  mayHalt: (value: unknown) => (value === true ? value : undefined),
  /** Set if the disk may have files at the path that belong to none of the listed versions. */
  mayHaveFiles: (value: unknown) => (value === true ? value : undefined),
});
/** The removal times, signature threshold and older peers that a `/history/PATH/` page reports. */
export type PathRules = Decoded<typeof pathRules>;

export function parsePathRules(page: JsonPage): PathRules | null {
  return page["records"] === undefined ? null : orNull(pathRules)(page["records"]);
}

/** A record on the `/log/PATH/` page. */
export type LogRow = { readonly key: string; readonly signature: string; readonly payload: string };

export function logRowOf({ key, signature, payload }: SignedPayload): LogRow {
  return { key, signature: toBase64(signature), payload: toBase64(payload) };
}

const base64 = parsed(text, fromBase64);
const logRows = listOf(
  object({
    key: where(text, (key) => /^[0-9a-f]{64}$/.test(key)),
    signature: where(base64, ({ length }) => length === 64),
    payload: base64,
  }),
);
const signerRows = entriesOf(
  object({ comment: textOrNull, isAuthorised: (value: unknown) => value !== false }),
);

export type LogPage = {
  readonly records: readonly SignedPayload[];
  /** By key, the name that the server has for it, and whether the server still accepts it. */
  readonly signers: ReadonlyMap<string, { readonly comment: string | null; readonly isAuthorised: boolean }>;
};

export function parseLogPage(page: JsonPage): LogPage {
  return { records: logRows(page["records"]), signers: new Map(signerRows(asObject(page["keys"]))) };
}
