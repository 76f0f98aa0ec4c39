/**
 * Parses a server's `/downloading/` status page for one path.
 *
 * While a newer version is being downloaded, the server's listing already names that version, but applications still
 * read the committed one. Clients use this page to tell the two apart.
 */
import {
  at,
  type Decoded,
  isTrue,
  listOf,
  number,
  object,
  orElse,
  orNull,
  parsed,
  text,
  where,
} from "../../boundary/status/json-values.ts";
import { imageId, type JsonPage, time } from "../../boundary/status/status-page-parser.ts";
import { fromBase64 } from "../../core/base/text.ts";
import type { VPath } from "../../core/model/ids.ts";

const SIGNATURE_PREFIX = "ssh-ed25519 ";
const SIGNATURE_BYTES = 64;

const signature = where(
  parsed(text, (each) =>
    each.startsWith(SIGNATURE_PREFIX) ? fromBase64(each.slice(SIGNATURE_PREFIX.length)) : null,
  ),
  ({ length }) => length === SIGNATURE_BYTES,
);
const signedState = object({
  image: imageId,
  signatures: listOf(object({ timestamp: time, bytes: at("signature", signature) })),
});
const count = orNull(where(number, Number.isSafeInteger));

/**
 * The reason for a delayed commit: canary servers that must succeed first (`waitsFor`), or the `check` hook
 * (`isChecked`).
 */
const hold = object({
  waitsFor: listOf(text),
  step: at(["canary", "step"], count),
  steps: at(["canary", "steps"], count),
  isChecked: isTrue,
});
export type CommitHold = Decoded<typeof hold>;

/** A download in progress at a path, as its server reports it. */
const download = object({
  /** The image that is being downloaded. */
  image: at("image_id", imageId),
  /**
   * The version served during the download, or null if there is none. Absent if the server does not report it (0.6.12).
   */
  committed: (value) => (value === null ? null : orElse(signedState, undefined)(value)),
  /** The ID of the image's release. Absent without a manifest, before the index has arrived, and on older servers. */
  release: orElse(imageId, undefined),
  /** True unless the server reports that no client or peer can supply the missing blocks. */
  hasSource: (value) => value !== false,
  /** Why the commit is being delayed. Null if the download is still running, or the server gives no reason. */
  hold: at([], orNull(where(hold, ({ waitsFor, isChecked }) => waitsFor.length > 0 || isChecked))),
});
export type ReportedDownload = Decoded<typeof download>;

/** Returns the download in progress at `path`, or null if the page lists none. */
export function parseReportedDownload(page: JsonPage, path: VPath): ReportedDownload | null {
  return Object.hasOwn(page, path) ? orNull(download)(page[path]) : null;
}

/** Parses an image ID and its signatures from an entry of a status page. Returns null if the ID is invalid. */
export const parseSignedStateEntry = orNull(signedState);
