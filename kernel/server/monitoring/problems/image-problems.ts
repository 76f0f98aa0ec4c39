/**
 * Reports problems about images and directories, and clears those problems when the image is replaced or
 * removed, or the directory is no longer served.
 */
import { incompleteScanAt } from "../../state/maintenance/directories.ts";
import {
  isSameProblem,
  type Problem,
  problemOf,
  withFurtherFaults,
} from "../../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import type { DirectoryConfig } from "../../../boundary/config.ts";
import {
  type Address,
  type MonoMs,
  type Now,
  type VPath,
  keyOf,
  levelOf,
  parentOf,
} from "../../../core/model/ids.ts";
import type { Upload } from "../../state/replication/admission.ts";
import { clearScrubState } from "../../state/maintenance/scrub.ts";
import type { FileName, RootName } from "../../../storage/io/syscall-types.ts";
import {
  foreignTreeProblem,
  type StartCheck,
  type StartCause,
} from "../../../storage/recovery/startup-checks.ts";
import { parseVersionName } from "../../../storage/io/on-disk-names.ts";
import { hookSettingsAt } from "../../state/releases/hooks.ts";
import { rfc3339 } from "../../../core/base/rfc3339.ts";
import { type DISK_ERROR_EXPLANATIONS } from "../../../storage/io/error-messages.ts";
import { setRetryBackoff } from "../../state/replication/retry-backoff.ts";
import { invalidateReconciledDirectory } from "../../state/replication/anti-entropy.ts";
import { clearExpiringProblem, reportExpiringProblem } from "./expiring-problems.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setProblem, type StartFinding, replaceProblems } from "../../state/monitoring/problems.ts";
import type { ImageLocation } from "../../../storage/disk-requests.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { headVersionAt } from "../../state/path-state.ts";

export function missingImagesSubject(key: string): ProblemSubject {
  return `images of ${key}`;
}

/** Reports the tree that a commit or removal has preserved, if any, until the operator deletes it. */
export function reportForeignTree(node: NodeState, place: ImageLocation, result: DiskResult): boolean {
  if (!result.ok || result.value.kind !== "done" || result.value.foreign === undefined) return false;
  const { cause, check } = foreignTreeProblem(
    node.directories.linked.get(place.root)?.versions?.root ?? place.root,
    parentOf(place.path) ?? place.path,
    result.value.foreign as FileName,
  );
  reportStartupCause(node, cause, check);
  return true;
}

/** A service may still run from a foreign tree that has a real path, so its deletion is advised only once it is not pinned. */
export function reportStartupCause(node: NodeState, cause: StartCause, check: StartCheck): void {
  const mayBePinned =
    cause.kind === "foreign" &&
    check.kind === "removed" &&
    parseVersionName(check.name) !== null &&
    hookSettingsAt(node, cause.label as VPath).after !== null;
  if (!mayBePinned) return reportStartupFinding(node, cause.label, startupProblemOf(cause), check);
  const problem = problemOf("foreign_files_in_use", { place: cause.place });
  reportStartupFinding(node, cause.label, problem, { ...check, kind: "unpinned" });
}

function startupProblemOf(cause: StartCause): Problem {
  return cause.kind === "foreign"
    ? problemOf("foreign_files_kept", { place: cause.place })
    : problemOf(cause.kind === "leftover" ? "leftover_undeletable" : "recovery_failed", {
        error: cause.code,
        detail: cause.detail,
      });
}

/** Reports a startup finding. All findings about the same path or directory are combined into one problem. */
export function reportStartupFinding(
  node: NodeState,
  label: string,
  problem: Problem,
  check: StartCheck | null = null,
): void {
  const isForeignTree = problem.code === "foreign_files_kept" || problem.code === "foreign_files_in_use";
  const subject: ProblemSubject = isForeignTree ? `cleanup of ${label}` : startupSubject(label);
  const before = node.problems.startFindings.get(subject) ?? [];
  if (before.length >= START_FINDINGS_MAX) return;
  const dueAt = (node.now.mono + FIRST_CHECK_MS) as MonoMs;
  setStartFindings(node, subject, [...before, { problem, check, failures: 0, dueAt }]);
}
const FIRST_CHECK_MS = 1_000;
/** Maximum number of startup findings per path or directory. The next startup finds any others. */
const START_FINDINGS_MAX = 1_000;
const START_CHARACTERS_MAX = 1_000;

/** Rebuilds a startup problem from its findings, or clears the problem if there are none. */
export function setStartFindings(
  node: NodeState,
  subject: ProblemSubject,
  findings: readonly StartFinding[],
): void {
  const messages: string[] = [];
  for (const { problem } of findings) {
    const joined = messages.join("; ");
    if (joined.length >= START_CHARACTERS_MAX) break;
    if (!joined.includes(problem.what)) messages.push(problem.what);
  }
  const [first] = findings;
  setProblem(node, subject, first === undefined ? null : withFurtherFaults(first.problem, messages.slice(1)));
  if (node.problems.list.has(subject)) node.problems.startFindings.set(subject, findings);
}

function startupSubject(label: string): ProblemSubject {
  return `start: ${label}`;
}

/** Returns the label under which startup findings about a root directory are reported. */
export function rootLabelOf(root: RootName): string {
  return `directory ${root}`;
}

/** Clears the startup problem of a path. A read error stays until the rescan, which only its check can trigger. */
export function clearStartupProblem(node: NodeState, path: VPath): void {
  if (!isUnreadAt(node, path)) setProblem(node, startupSubject(path), null);
}

/** Returns true if the scan has failed to read a path or a base directory, and has yet to be repeated. */
export function isUnreadAt({ directories, problems }: NodeState, path: VPath | null): boolean {
  if (path === null || incompleteScanAt(directories, path) === null) return false;
  return (
    problems.startFindings.get(startupSubject(path))?.some(({ check }) => check?.kind === "readable") === true
  );
}

/** Clears the startup problem of a root directory, after an image was stored there or it is no longer served. */
export function clearRootProblem(node: NodeState, root: RootName): void {
  setProblem(node, startupSubject(rootLabelOf(root)), null);
}

/** Reports that a peer sent a listing that cannot be parsed. */
export function reportInvalidListing(
  node: NodeState,
  base: VPath,
  { address, code }: { readonly address: Address; readonly code: string },
): void {
  reportExpiringProblem(node, `listing of ${base}`, problemOf("listing_invalid", { address, reason: code }));
}

/** Reports that a peer has a version that this server's policy forbids. `command` would give it a valid approval. */
export function reportForbiddenOffer(
  node: NodeState,
  { path, version, sender }: Upload,
  reason: string,
  command: string | null,
): void {
  const server = sender.kind === "peer" ? (sender.address ?? "a canary rollout") : "a client";
  const problem = problemOf("offer_forbidden", { server, image: version.image, reason, command });
  reportExpiringProblem(node, `download ${path}`, problem);
}

/** Reports that a peer uses a different `num-levels` for this directory. */
export function reportLevelMismatch(
  node: NodeState,
  { key, numLevels }: DirectoryConfig,
  { address, base }: { readonly address: Address; readonly base: VPath },
): void {
  const problem = problemOf("levels_differ", { address, levels: numLevels, peer_levels: levelOf(base) + 1 });
  reportExpiringProblem(node, `num-levels of ${key}`, problem);
}

/** Derives the problem `damage of PATH` from the state of the copy. No other code sets or clears it. */
export function updateDamageProblem(node: NodeState, path: VPath): void {
  // A tree in an unreadable base directory counts as missing, but may well be intact.
  const isDeleted =
    node.presence.restores.get(path)?.hasOwnProblem === true && !isUnreadAt(node, parentOf(path));
  const suspect = node.scrub.damaged.get(path);
  const finding = suspect?.problem ?? (suspect?.isDamaged ? problemOf("repair_resumed", {}) : null);
  setProblem(node, `damage of ${path}`, isDeleted ? problemOf("version_deleted", {}) : finding);
}

/** Forgets the damage that scrubbing found in a directory, except at the paths for which `shouldKeep` returns true. */
export function forgetDamage(
  node: NodeState,
  key: string,
  shouldKeep: (path: VPath) => boolean = () => false,
): void {
  for (const path of node.scrub.damaged.keys()) {
    if (keyOf(path) !== key || shouldKeep(path)) continue;
    clearScrubState(node.scrub, path);
    updateDamageProblem(node, path);
  }
}

/** Clears the findings of a directory's scan, before those of the next one are reported. */
export function clearScanProblems(node: NodeState, { key, root }: DirectoryConfig): void {
  setProblem(node, startupSubject(`/${key}`), null);
  replaceProblems(node, startupSubject(`/${key}/`));
  clearRootProblem(node, root);
}

/**
 * Clears the problems of a directory that is no longer served. Damage must survive a move, so `forgetDamage` clears
 * it separately.
 */
export function clearDirectoryProblems(node: NodeState, key: string): void {
  const subjects: readonly ProblemSubject[] = [
    missingImagesSubject(key),
    `listing of /${key}`,
    `hooks of /${key}`,
    `upload-keys of ${key}`,
    `num-levels of ${key}`,
    `policy of ${key}`,
  ];
  for (const subject of subjects) setProblem(node, subject, null);
  for (const kind of ["download", "removal of", "listing of", "hooks of"])
    replaceProblems(node, `${kind} /${key}/`);
}

/** Disk errors that persist until an operator intervenes. A full disk may clear at any time, so it gets no backoff. */
const PERSISTENT_DISK_ERRORS: readonly string[] = [
  "already_exists",
  "missing",
  "not_a_directory",
  "is_a_link",
  "images_of_other_levels",
  "name_too_long",
  "not_permitted",
  "read_only",
  "catalog_full",
] satisfies (keyof typeof DISK_ERROR_EXPLANATIONS)[];

/**
 * Reports that the disk rejected a peer's version, and backs off. Peers offer an image several times per second, and
 * each attempt would fail. The backoff equals the duration of the failure so far, within limits.
 */
export function reportUnstorableOffer(node: NodeState, { path, version }: Upload, code: string): void {
  const isPersistent = PERSISTENT_DISK_ERRORS.includes(code);
  if (!isPersistent && code !== "no_space") return;
  const backOff = (backoffMs: number): void => {
    if (isPersistent) setRetryBackoff(node.downloads, path, version, (node.now.mono + backoffMs) as MonoMs);
  };
  if (isStoredOrPending(node, path, version)) return backOff(BACKOFF_MAX_MS);
  const subject: ProblemSubject = `download ${path}`;
  const problem = problemOf("offer_unstorable", { error: code });
  // Replace the problem: only the latest error applies.
  if (!isSameProblem(node.problems.list.get(subject), problem)) setProblem(node, subject, null);
  const since = reportExpiringProblem(node, subject, problem);
  backOff(
    since === null
      ? BACKOFF_MAX_MS
      : Math.min(Math.max(BACKOFF_MIN_MS, node.now.mono - since), BACKOFF_MAX_MS),
  );
}
const BACKOFF_MIN_MS = 1_000;
/**
 * Maximum delay between retries of a failed download. Once an operator has fixed the cause, the download resumes within
 * this time.
 */
const BACKOFF_MAX_MS = 120_000;

/**
 * Returns true if the image is already stored or pending, so that only an extra signature was rejected, which is
 * harmless.
 */
function isStoredOrPending(node: NodeState, path: VPath, { image }: Upload["version"]): boolean {
  return headVersionAt(node, path)?.image === image;
}

/**
 * Reports a peer's version that has no valid signature. It is one problem per directory, since a peer can list any
 * number of names.
 */
export function reportUnsignedOffer(node: NodeState, { path, version }: Upload): void {
  if (isStoredOrPending(node, path, version)) return;
  const subject: ProblemSubject = `upload-keys of ${keyOf(path)}`;
  // Keep an existing problem about a missing key file, because that may be why the signature was rejected.
  if (node.problems.list.has(subject) && !node.problems.expiring.has(subject)) return;
  const times = { time: rfc3339(version.timestamp), expiry: retiredKeyExpiryOf(version.timestamp, node.now) };
  reportExpiringProblem(node, subject, problemOf("signer_unknown", { path, ...times }));
}

/**
 * Clears the problem about an unsigned offer of a path, after a commit or a removal there. The listings are then
 * fetched again, so that any offer that is still rejected raises the problem again.
 */
export function clearUnsignedOfferProblem(node: NodeState, path: VPath): void {
  if (!hasUnsignedOfferProblem(node, path)) return;
  clearExpiringProblem(node, `upload-keys of ${keyOf(path)}`);
  invalidateReconciledDirectory(node.antiEntropy, keyOf(path));
}

export function hasUnsignedOfferProblem({ problems }: NodeState, path: VPath): boolean {
  return problems.list.get(`upload-keys of ${keyOf(path)}`)?.fields.path === path;
}

/**
 * Returns the expiry for an example `retired-keys` line. Its date denotes midnight, so the next midnight is the earliest that
 * covers the signature.
 */
function retiredKeyExpiryOf(timestamp: number, { wall }: Now): string {
  const midnight = (Math.floor(Math.max(timestamp, wall) / DAY_MS) + 1) * DAY_MS;
  return rfc3339(midnight);
}
const DAY_MS = 86_400_000;
