/**
 * Decides whether an upload is accepted. A client's own conditions (append, conditional replace) are checked first,
 * then the version ordering of `reconciliation/conflict-resolution.ts`. The caller has already validated the directory, the depth and the
 * signatures.
 *
 * This deliberately differs from 0.6.12: timestamps are compared, a newer version supersedes a running download, and
 * `old_image` is enforced even if the path is empty. `docs/reference/compatibility.md` lists each case under
 * "Refusals".
 */
import { unreachable } from "../../../core/base/assert.ts";
import { type CatalogEntry, headOf, type PendingUpload } from "../../../reconciliation/catalog.ts";
import { type ResolutionRules, resolveConflict } from "../../../reconciliation/conflict-resolution.ts";
import { compareBytes } from "../../../core/base/text.ts";
import { withProvenance, isRollbackOf } from "../../../reconciliation/version-role.ts";
import { mergeVersions, type Version, type UploadMode } from "../../../reconciliation/version.ts";
import type { Upload } from "../../state/replication/admission.ts";
import { provenanceOf } from "../../../core/wire/signed-state.ts";

export type AdmissionRules = Omit<ResolutionRules, "latest"> & { readonly futureSkewMs: number };

export type AdmissionRejectionCode =
  | "already_exists" // another image is committed (append, or append-only directory)
  | "already_uploading_different_version" // an append while another image is downloading
  | "dir_is_append_only" // a replace in an append-only directory
  | "replace_doesnt_match_index" // the current image is not `old_image`
  | "older_than_present" // another image with an equal or newer version was deployed
  | "taken_back" // this exact version was rolled back
  | "already_removed" // the signature is not newer than the tombstone
  | "timestamp_in_future"; // beyond the allowed clock skew

export type AdmissionVerdict =
  /**
   * The image is already committed or downloading. `version` has the merged signatures, and `changed` is true if they
   * differ.
   */
  | {
      readonly kind: "already_here";
      readonly at: "committed" | "pending";
      readonly version: Version;
      readonly changed: boolean;
      /** A running download of another image that must be cancelled, because the committed image now wins. */
      readonly supersedes: PendingUpload | null;
    }
  | { readonly kind: "start"; readonly mode: UploadMode; readonly supersedes: PendingUpload | null }
  | { readonly kind: "refuse"; readonly code: AdmissionRejectionCode; readonly detail: string };

/** Decides whether to accept an upload, without side effects. `nowWall` is in milliseconds since the Unix epoch. */
export function decideAdmission(
  entry: CatalogEntry,
  upload: Upload,
  rules: AdmissionRules,
  nowWall: number,
): AdmissionVerdict {
  const { sender, version, mode } = upload;
  // A tree without a state file may be an image whose database was lost. A peer's image replaces it (the tree is moved
  // aside), except in an append-only directory.
  if (sender.kind === "peer")
    return verdictOf(entry, version, rules.appendOnly ? "append" : "replace", rules);
  const { oldImage } = sender;
  if (mode === "replace" && rules.appendOnly) return reject("dir_is_append_only", "");
  const latest = nowWall + rules.futureSkewMs;
  if (version.timestamp > latest) return reject("timestamp_in_future", `${version.timestamp} > ${latest}`);
  const head = headOf(entry);
  if (mode === "append" && head !== null && head.image !== version.image)
    return reject(
      entry.pending === null ? "already_exists" : "already_uploading_different_version",
      head.image,
    );
  if (oldImage !== null && head?.image !== oldImage && head?.image !== version.image) {
    return reject(
      "replace_doesnt_match_index",
      head === null ? "the path has no version" : `the current version is ${head.image}`,
    );
  }
  return verdictOf(entry, version, mode, rules);
}

function verdictOf(
  entry: CatalogEntry,
  version: Version,
  mode: UploadMode,
  rules: AdmissionRules,
): AdmissionVerdict {
  const { committed, pending } = entry;
  const comparison = resolveConflict(entry, version, { ...rules, latest: Infinity });
  if (comparison.kind === "same" || (comparison.kind === "older" && comparison.ours.image === version.image))
    return alreadyPresent(pending === null ? "committed" : "pending", comparison.ours, version, null);
  switch (comparison.kind) {
    case "newer":
      // The committed image was uploaded again while another was downloading. Nothing is fetched; the download is just
      // cancelled.
      if (comparison.isCommitted && committed !== null)
        return alreadyPresent("committed", committed, version, pending);
      return { kind: "start", mode, supersedes: pending };
    case "older":
      if (isRollbackOf(comparison.ours, version)) return reject("taken_back", "");
      return reject("older_than_present", `${version.timestamp} <= ${comparison.ours.timestamp}`);
    case "conflict":
      return reject("already_exists", comparison.ours.image);
    case "unwelcome":
      return comparison.why === "removed"
        ? reject("already_removed", "deploy it again to restore it")
        : reject("older_than_present", "a newer version was deployed earlier");
    case "future":
      return reject("timestamp_in_future", "");
    default:
      return unreachable(comparison);
  }
}

function alreadyPresent(
  at: "committed" | "pending",
  local: Version,
  offered: Version,
  supersedes: PendingUpload | null,
): AdmissionVerdict {
  const merged = withProvenance(local, mergeVersions(local, offered), supersedes);
  const { timestamp, image, signatures } = merged;
  const changed =
    timestamp !== local.timestamp ||
    signatures.length !== local.signatures.length ||
    signatures.some((each, position) => compareBytes(each, local.signatures[position] ?? each) !== 0);
  const version = { timestamp, image, signatures, ...provenanceOf(merged) };
  return { kind: "already_here", at, version, changed, supersedes };
}

function reject(code: AdmissionRejectionCode, detail: string): AdmissionVerdict {
  return { kind: "refuse", code, detail };
}
