/**
 * Applies the rules of `admission-rules.ts` to the current state of a path, where a commit or removal may be running, a
 * download may have lost its source, or the committed tree may be missing. Has no side effects.
 */
import type { DirectoryConfig } from "../../../boundary/config.ts";
import { keyOf } from "../../../core/model/ids.ts";
import { type CatalogEntry, getEntry, isChangingTree } from "../../../reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { compareVersions, type VersionRank } from "../../../reconciliation/version.ts";
import { type AdmissionRules, type AdmissionVerdict, decideAdmission } from "./admission-rules.ts";
import { isInKeepList } from "../../state/maintenance/retention.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { Upload } from "../../state/replication/admission.ts";

/** As long as the voters hold a path for a version without a source. */
const RESERVED_ORPHAN_WAIT_MS = 2_000;

/**
 * Decides whether to accept an upload. If the result is "later", the upload stays at the head of its queue until
 * `evaluateNextUpload` retries it.
 */
export function decideUpload(
  node: NodeState,
  upload: Upload,
  { appendOnly }: DirectoryConfig,
): AdmissionVerdict | "later" {
  const { path } = upload;
  const entry = getEntry(node.catalog, path);
  if (isChangingTree(entry)) return "later";
  const sparse = sparseMetadataAt(node.catalog.sparse, path);
  const rules: AdmissionRules = {
    appendOnly,
    futureSkewMs: node.config.limits.futureSkewMs,
    sparse,
    isOnKeepList: () => isInKeepList(node.retention, path),
    hasNoSource: () => false, // `decideAgainstOrphan` handles orphaned downloads
  };
  const verdict = decideAgainstOrphan(node, upload, (candidate) =>
    decideAdmission(candidate, upload, rules, node.now.wall),
  );
  // Download the committed image again if it is missing from the disk.
  if (
    sparse.isMissing &&
    verdict !== "later" &&
    verdict.kind === "already_here" &&
    verdict.supersedes !== null
  )
    return { kind: "start", mode: "replace", supersedes: verdict.supersedes };
  return verdict;
}

/**
 * Lets a newer upload replace an orphaned download that would otherwise cause its rejection. The original uploader may
 * only have lost its connection, so the new upload first waits briefly, and neither is dropped too early. All servers
 * prefer the newer version, so they converge.
 */
function decideAgainstOrphan(
  node: NodeState,
  upload: Upload,
  decide: (candidate: CatalogEntry) => AdmissionVerdict,
): AdmissionVerdict | "later" {
  const { path, version } = upload;
  const entry = getEntry(node.catalog, path);
  const verdict = decide(entry);
  const { pending } = entry;
  const lostSince = node.downloads.running.get(path)?.sourceLostSince ?? null;
  if (verdict.kind !== "refuse" || pending === null || lostSince === null) return verdict;
  if (compareVersions(version, pending) < 0) return verdict;
  const without = decide({ ...entry, pending: null });
  if (without.kind === "refuse") return verdict;
  const isRecent = node.now.mono - lostSince < reconnectWaitMsOf(node, upload, pending);
  return isRecent ? "later" : { ...without, supersedes: pending };
}

/**
 * Returns how long an upload waits for an orphan's uploader. Between two reserved changes, the voters' hold is enough:
 * the first client learns that it has lost, and can redo its change. A plain upload would simply be dropped.
 */
function reconnectWaitMsOf(
  { config, votes }: NodeState,
  { sender, path }: Upload,
  orphan: VersionRank,
): number {
  const isGuarded = sender.kind === "client" && sender.change !== undefined && !sender.change.isUnguarded;
  const grants = votes.directories.get(keyOf(path))?.records.get(path)?.grants ?? [];
  const isReserved = grants.some(
    ({ version, attempt }) => attempt !== null && compareVersions(version, orphan) === 0,
  );
  return Math.min(config.limits.sourceLostMs, isGuarded && isReserved ? RESERVED_ORPHAN_WAIT_MS : Infinity);
}
