/**
 * Records: small signed statements about a path. They travel beside the signature of a version, and never change an image ID.
 *
 * Informational fields are entries of `meta`, which servers and clients store and display without knowing their names. Only
 * a field on which a server or a rollback acts has a name in `Statement`.
 */
import { utf8Length } from "../base/text.ts";
import type { ImageId, VPath } from "./ids.ts";
import type { StepBuilds, Origin } from "./origin.ts";

/** The fields that a user attaches to a deployment, a deletion or an approval. */
export type Annotations = {
  readonly message?: string;
  readonly meta?: Readonly<Record<string, string>>;
  /** The only environment in which the statement is valid, if a server has one. */
  readonly environment?: string;
  /** When the path expires, or the approval, in Unix milliseconds. */
  readonly expires?: number;
};

/** The part of a deployment's record that does not follow from its version. */
export type DeploymentFields = Annotations & {
  /** The role of the signature (`reconciliation/version-role.ts`). Absent for an ordinary deployment. */
  readonly action?: string;
  /** If the signer took the build from the servers and made a new image of it, the image that it came from. */
  readonly base?: ImageId;
  readonly origin?: Origin;
  readonly step?: StepBuilds;
  /** When `--rollback-on-failure` signed this cancellation, and why: `test`, `hook` or `rejection`. Only `history` reads it. */
  readonly undo?: { readonly time: number; readonly cause: string };
};

export type Statement = DeploymentFields & {
  /** One of `RECORD_KINDS`, or a kind of a later release, which is only stored and relayed. */
  readonly kind: string;
  readonly path: VPath;
  /** Unix time in milliseconds. For a deployment, this is the timestamp of its version. */
  readonly time: number;
  /** Absent in a deletion, and in the approval of one. */
  readonly image?: ImageId;
  /** The image of a canary rollout's pre-signed rollback. */
  readonly fallback?: ImageId;
  /** When that rollback expires, if it restores a version that does. */
  readonly fallbackExpires?: number;
  /** When the command of a cancellation started, because its `time` follows from the version that it cancels. */
  readonly issued?: number;
};

/** `version` is not a record's own kind: it is the signature of a version, as the log stores it. */
export const RECORD_KINDS = {
  version: "version",
  deploy: "deploy",
  delete: "delete",
  approve: "approve",
  /** The client has seen the version with this time and image go live, and has reported success. */
  confirm: "confirm",
  /** Halts the rollout of the version with this time and image, if there is no earlier version to sign again. */
  stop: "stop",
} as const;

/** A payload with one signature. `key` is the signer's public key in hexadecimal. */
export type SignedPayload = {
  readonly payload: Uint8Array;
  readonly key: string;
  readonly signature: Uint8Array;
};
/** A signed payload with its decoded content. The signature need not have been verified. */
export type SignedRecord = SignedPayload & { readonly statement: Statement };

export const RECORD_BYTES_MAX = 8_192;
/** Limit on the UTF-8 bytes of a message and all keys and values of `meta` together. */
const ANNOTATION_BYTES_MAX = 4_096;
const META_ENTRIES_MAX = 32;
/** The metadata key for a commit's own date. It orders commits in a shallow clone, which has only one of them. */
export const COMMIT_TIME_KEY = "git_time";
export const META_KEY_PATTERN = /^[A-Za-z][\w.-]{0,63}$/;
export const ENVIRONMENT_PATTERN = /^[A-Za-z0-9][\w.-]{0,63}$/;
export const APPROVAL_MS_MAX = 30 * 86_400_000;

/** Returns the limit that the annotations exceed, in words, or null. */
export function findExceededLimit({ message = "", meta = {} }: Annotations): string | null {
  const entries = Object.entries(meta);
  const bytes = [message, ...entries.flat()].reduce((sum, text) => sum + utf8Length(text), 0);
  if (entries.length > META_ENTRIES_MAX)
    return `there are ${entries.length} metadata keys, and the limit is ${META_ENTRIES_MAX}`;
  return bytes > ANNOTATION_BYTES_MAX
    ? `the message and the metadata have ${bytes} bytes, and the limit is ${ANNOTATION_BYTES_MAX}`
    : null;
}

/** Returns only the annotations that are set. */
export function annotationsOf({
  message,
  meta,
  environment,
  expires,
}: { readonly [Name in keyof Annotations]?: Annotations[Name] | undefined }): Annotations {
  return {
    ...(message !== undefined && { message }),
    ...(meta !== undefined && Object.keys(meta).length > 0 && { meta }),
    ...(environment !== undefined && { environment }),
    ...(expires !== undefined && { expires }),
  };
}

/** Returns `base` overlaid with `own`. The entries of `meta` are merged one by one. */
export function mergeAnnotations<Own extends Annotations>(base: Annotations, own: Own): Annotations & Own {
  return { ...base, ...own, ...annotationsOf({ meta: { ...base.meta, ...own.meta } }) };
}

export function variableNameOf(metaKey: string): string {
  return `CIRUELA_META_${metaKey.toUpperCase().replaceAll(/\W/g, "_")}`;
}

/** Returns the variables through which a hook or a watching command receives the annotations. */
export function variablesOf({ message = "", meta = {} }: Annotations): Readonly<Record<string, string>> {
  const variables = Object.entries(meta).map(([key, value]) => [variableNameOf(key), value] as const);
  return Object.fromEntries(
    [["CIRUELA_MESSAGE", message] as const, ...variables].map(([name, value]) => [
      name,
      value.replaceAll("\0", ""),
    ]),
  );
}
