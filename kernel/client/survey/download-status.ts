/**
 * Parses a server's `/downloading/` status page for one path.
 *
 * While a newer version is being downloaded, the server's listing already names that version, but applications still
 * read the committed one. Clients use this page to tell the two apart.
 */
import { type ImageId, parseImageId, type VPath } from "../../core/model/ids.ts";
import { isJsonObject, type JsonPage, stringFieldOf } from "../../boundary/status/status-page-parser.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import { fromBase64 } from "../../core/base/text.ts";
import type { Signature, SignedState } from "../../core/wire/signed-state.ts";

/** A download in progress at a path, as its server reports it. */
export type ReportedDownload = {
  /** The image that is being downloaded. */
  readonly image: ImageId;
  /**
   * The version served during the download, or null if there is none. Undefined if the server does not report it
   * (0.6.12).
   */
  readonly committed: SignedState | null | undefined;
  /** True unless the server reports that no client or peer can supply the missing blocks. */
  readonly hasSource: boolean;
  /** Why the commit is being delayed. Null if the download is still running, or the server gives no reason. */
  readonly hold: CommitHold | null;
};
/**
 * The reason for a delayed commit: canary servers that must succeed first (`waitsFor`), or the `check` hook
 * (`isChecked`).
 */
export type CommitHold = {
  readonly waitsFor: readonly string[];
  readonly step: number | null;
  readonly steps: number | null;
  readonly isChecked: boolean;
};

const SIGNATURE_PREFIX = "ssh-ed25519 ";
const SIGNATURE_BYTES = 64;

/** Returns the download in progress at `path`, or null if the page lists none. */
export function parseReportedDownload(page: JsonPage, path: VPath): ReportedDownload | null {
  const entry = Object.hasOwn(page, path) ? page[path] : null;
  if (!isJsonObject(entry)) return null;
  const image = parseImageId(stringFieldOf(entry, "image_id") ?? "");
  return image === null
    ? null
    : {
        image,
        committed: parseCommitted(entry),
        hasSource: entry["has_source"] !== false,
        hold: parseHold(entry),
      };
}

function parseHold({ waits_for, canary, is_checked }: JsonPage): CommitHold | null {
  const waitsFor = (Array.isArray(waits_for) ? waits_for : []).filter((each) => typeof each === "string");
  const isChecked = is_checked === true;
  if (waitsFor.length === 0 && !isChecked) return null;
  const [step, steps] = isJsonObject(canary) ? [canary["step"], canary["steps"]] : [];
  const count = (value: unknown): number | null => (Number.isSafeInteger(value) ? Number(value) : null);
  return { waitsFor, step: count(step), steps: count(steps), isChecked };
}

function parseCommitted({ committed }: JsonPage): ReportedDownload["committed"] {
  if (!isJsonObject(committed)) return committed === null ? null : undefined;
  return parseSignedStateEntry(committed) ?? undefined;
}

/** Parses an image ID and its signatures from an entry of a status page. Returns null if the ID is invalid. */
export function parseSignedStateEntry(entry: JsonPage): SignedState | null {
  const image = parseImageId(stringFieldOf(entry, "image") ?? "");
  if (image === null) return null;
  const { signatures } = entry;
  return { image, signatures: Array.isArray(signatures) ? signatures.flatMap(parseSignature) : [] };
}

function parseSignature(entry: unknown): readonly Signature[] {
  const text = stringFieldOf(entry, "signature");
  const timestamp = parseRfc3339(stringFieldOf(entry, "timestamp") ?? "");
  const bytes =
    text?.startsWith(SIGNATURE_PREFIX) === true ? fromBase64(text.slice(SIGNATURE_PREFIX.length)) : null;
  return timestamp === null || bytes?.length !== SIGNATURE_BYTES ? [] : [{ timestamp, bytes }];
}
