/**
 * Applies configuration changes to the set of served directories while the server runs.
 *
 *   new configuration -> drop removed directories, update the others, and leave the new ones to `scan.ts`
 *
 * Startup is a reload from an empty configuration, with two differences: it serves all directories at once or fails,
 * and after a clean shutdown it does not scrub their images.
 *
 * A directory whose root or depth changes is removed and added again. Removing a directory aborts its downloads, but
 * leaves its images and state files on the disk, just as starting without it would.
 */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { setHidden } from "../../../reconciliation/catalog.ts";
import type { DirectoryConfig, KeyRing } from "../../../boundary/config.ts";
import { invalidateTruncatedConfigs } from "../../../gossip/peer-table.ts";
import { keyOf, type MonoMs } from "../../../core/model/ids.ts";
import { emitDomainEvent } from "../../dispatch/domain-events.ts";
import { evaluateNextUpload } from "../../replication/admission/admission.ts";
import { forgetUnsignedVersions } from "../../state/replication/catch-up.ts";
import { setInSyncMessage } from "../../../gossip/state.ts";
import {
  invalidateAllReconciled,
  invalidateReconciledDirectory,
} from "../../state/replication/anti-entropy.ts";
import { forgetKeepList, resetRetentionDecisions } from "../../state/maintenance/retention.ts";
import { setUserKeys } from "../../state/cluster/auth.ts";
import { digestOfConfigList } from "../../../core/wire/files/state-file.ts";
import { cancelUnservedCleanups } from "../gc/delete-queue.ts";
import { directoryPathsOf } from "../../state/maintenance/directories.ts";
import { forgetDamage } from "../../monitoring/problems/image-problems.ts";
import { clearExpiringProblem } from "../../monitoring/problems/expiring-problems.ts";
import { type NodeState, logEvent } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";

export function reloadDirectories(node: NodeState, wanted: readonly DirectoryConfig[]): void {
  if (node.runtime.phase === "stopping" || node.runtime.phase === "failed") return;
  const { directories } = node;
  forgetKeepLists(node, directories.wanted ?? node.config.directories, wanted);
  for (const [key, { kind }] of directories.states) {
    if (kind !== "unusable") continue;
    setProblem(node, directorySubject(key), null);
    directories.states.set(key, { kind: "unscanned" });
  }
  directories.wanted = wanted;
  if (node.runtime.phase === "running") applyDirectories(node, wanted); // during startup, `finishStartup` applies the change later
}

/**
 * Discards the keep lists of changed directories, which suspends removals until the new lists are read. This must
 * happen immediately, even during startup, because the file reader reports each list only once.
 */
function forgetKeepLists(
  node: NodeState,
  before: readonly DirectoryConfig[],
  wanted: readonly DirectoryConfig[],
): void {
  for (const old of before) {
    const isSame = wanted.some((each) => isSameLocation(each, old) && each.keepListFile === old.keepListFile);
    if (isSame) continue;
    forgetKeepList(node.retention, old.key, !wanted.some(({ key }) => key === old.key));
  }
}

export function applyDirectories(node: NodeState, wanted: readonly DirectoryConfig[]): void {
  const before = new Map(node.config.directories.map((each) => [each.key, each]));
  const unchanged = wanted.filter((each) => isSameLocation(each, before.get(each.key)));
  const unchangedKeys = new Set(unchanged.map(({ key }) => key));
  const { states } = node.directories;
  for (const [key, state] of states) {
    const isResumed =
      state.kind === "retrying" && wanted.some((each) => isSameLocation(each, state.directory));
    if (!isResumed && !unchangedKeys.has(key)) states.delete(key);
  }
  for (const { key } of wanted)
    if (!unchangedKeys.has(key) && !states.has(key)) states.set(key, { kind: "unscanned" });
  setDirectories(node, unchanged);
  for (const each of before.values()) if (!unchangedKeys.has(each.key)) dropDirectory(node, each);
  // A directory that has moved may have taken its damaged files along, so its scan decides.
  for (const key of new Set([...node.scrub.damaged.keys()].map(keyOf)))
    if (!wanted.some((each) => each.key === key)) forgetDamage(node, key);
  cancelUnservedCleanups(node);
  for (const each of unchanged) {
    const old = before.get(each.key);
    if (old !== undefined && JSON.stringify(old) !== JSON.stringify(each)) applyNewRules(node, each);
  }
  logEvent(node, "config_changed", {
    directories: wanted.length,
    added: wanted.length - unchanged.length,
    removed: before.size - unchanged.length,
  });
}

export function isSameLocation(a: DirectoryConfig, b: DirectoryConfig | undefined): boolean {
  return a.key === b?.key && a.root === b.root && a.numLevels === b.numLevels;
}

export function setDirectories(node: NodeState, directories: readonly DirectoryConfig[]): void {
  const paths = directoryPathsOf(directories);
  node.config = { ...node.config, directories };
  node.directories.paths = new Set(paths);
  node.directories.digest = digestOfConfigList(paths);
  node.directories.areKeysChecked = false;
  setInSyncMessage(node.gossip, null);
  invalidateTruncatedConfigs(node.gossip.view);
}

function dropDirectory(node: NodeState, directory: DirectoryConfig): void {
  emitDomainEvent(node, { kind: "directory_gone", directory });
  for (const path of node.admission.queues.keys())
    if (keyOf(path) === directory.key) evaluateNextUpload(node, path);
}

function applyNewRules(node: NodeState, { key, ...rules }: DirectoryConfig): void {
  resetRetentionDecisions(node.retention, key);
  clearExpiringProblem(node, uploadKeysSubject(key));
  forgetUnsignedVersions(node.antiEntropy.catchUp, key);
  invalidateReconciledDirectory(node.antiEntropy, key);
  if (rules.autoClean && rules.keepListFile !== null) return;
  setProblem(node, `keep list of ${key}`, null);
  if (rules.autoClean) return;
  for (const path of node.catalog.sparse.keys())
    if (keyOf(path) === key) setHidden(node.catalog, path, false);
}

/** Limits of the delay before another scan. The delay equals the duration of the failure so far. */
const RESCAN_MIN_MS = 8_000;
const RESCAN_MAX_MS = 600_000;

export function nextRescanAt(failingSince: MonoMs, now: MonoMs): MonoMs {
  return (now + Math.min(Math.max(RESCAN_MIN_MS, now - failingSince), RESCAN_MAX_MS)) as MonoMs;
}

export function directorySubject(key: string): ProblemSubject {
  return `directory ${key}`;
}

export function reloadKeys(node: NodeState, keys: KeyRing): void {
  setUserKeys(node.auth, keys);
  node.directories.areKeysChecked = false;
  // Signatures that were rejected as unknown may be valid with the new keys.
  for (const { key } of node.config.directories) clearExpiringProblem(node, uploadKeysSubject(key));
  forgetUnsignedVersions(node.antiEntropy.catchUp);
  invalidateAllReconciled(node.antiEntropy);
}

/**
 * Reports names in `upload-keys` that have no key file. Like 0.6.12, we keep running without them. Runs only after a
 * change.
 */
export function checkKeyNames(node: NodeState): void {
  if (node.directories.areKeysChecked) return;
  node.directories.areKeysChecked = true;
  for (const { key, uploadKeys } of node.config.directories) {
    const absent = uploadKeys.filter(
      (name) => !node.auth.keys.named.has(name) && !node.auth.keys.ending.some((each) => each.name === name),
    );
    const subject = uploadKeysSubject(key);
    if (absent.length > 0) setProblem(node, subject, missingKeyProblem(key, absent));
    else if (!node.problems.expiring.has(subject)) setProblem(node, subject, null);
  }
}

function uploadKeysSubject(key: string): ProblemSubject {
  return `upload-keys of ${key}`;
}

function missingKeyProblem(directory: string, absent: readonly string[]): Problem {
  const withExtension = absent.filter((name) => name.endsWith(".key"));
  return withExtension.length > 0
    ? problemOf("key_name_has_extension", { directory, names: withExtension })
    : problemOf("key_file_missing", { directory, names: absent });
}
