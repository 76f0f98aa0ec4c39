/**
 * Finds trees that have no state file, as after the loss of the database.
 *
 *   the log names a path without a version -> unknown -> absent
 *                                                    \-> unrecorded (a problem) -> replaced, set aside, or moved by hand
 *
 * Only the paths in the log are examined, so an operator's own directories beside them are neither reported nor touched.
 */
import { directoryFor } from "../../../boundary/config.ts";
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { sum } from "../../../core/base/iterables.ts";
import { quoteShellArgument } from "../../../core/base/shell-quote.ts";
import { keyOf, type MonoMs, parentOf, type VPath } from "../../../core/model/ids.ts";
import { RECORD_KINDS } from "../../../core/model/record.ts";
import { getEntry, setTreeState } from "../../../reconciliation/catalog.ts";
import { entriesUntil } from "../../../reconciliation/record-log.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { isUnreadAt, reportForeignTree } from "../../monitoring/problems/image-problems.ts";
import { deletionTimeOf, expiryTimeOf, removalCauseOf } from "../../records/removal-rules.ts";
import type { ExamineOperation } from "../../state/maintenance/presence.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { type NodeState, requestDisk } from "../../state/node-state.ts";
import type { PeerReport } from "../../state/replication/catch-up.ts";
import { logAt } from "../../state/replication/records.ts";
import { nextRetryAt } from "../gc/delete-queue.ts";
import { pathStateAt } from "../../state/path-state.ts";
import { isRescanning } from "../../state/maintenance/directories.ts";

const EXAMINATIONS_MAX = 32;

/** Called once per gossip round, when a deletion arrives, and when the previous examinations have ended. */
export function examineUnsettledPaths(node: NodeState): void {
  const { presence, catalog, admission, antiEntropy, records, now } = node;
  if (presence.examinations.size === 0) return;
  const offered = new Set(antiEntropy.backlog.map(({ path }) => path));
  let running = countExaminations(node);
  for (const [path, examination] of presence.examinations) {
    if (running >= EXAMINATIONS_MAX) return;
    const [{ committed, pending }, directory] = [getEntry(catalog, path), directoryFor(node.config, path)];
    if (committed !== null || typeof directory === "string") {
      endExamination(node, path);
      continue;
    }
    // A download will replace the tree. After a deletion, its client waits to learn whether there is one.
    const isArriving = pending !== null || admission.queues.has(path) || offered.has(path);
    const isAwaited = examination.hasNewDeletion && pathStateAt(node, path).kind === "unknown";
    if (
      now.mono < examination.dueAt ||
      isRescanning(node.directories, keyOf(path)) ||
      (isArriving && !isAwaited)
    )
      continue;
    const time = finalDeletionOf(node, path) ?? finalExpiryOf(node, path);
    // The rest of a peer's log may show that the tree is a later deployment.
    const isLogComplete = records.reconciliation === null && records.verifying === 0;
    const deletion =
      time !== null && isLogComplete && !isArriving ? { time, isNew: examination.hasNewDeletion } : null;
    const place = { path, root: directory.root };
    examination.dueAt = Infinity as MonoMs;
    running += 1;
    requestDisk(
      node,
      { kind: "examine_path", ...place, examination },
      { kind: "examine_path", place, wasLive: deletionTimeOf(node, path) !== null, deletion },
    );
  }
}

export function handleExamination(node: NodeState, operation: ExamineOperation, result: DiskResult): void {
  const { path, root, examination } = operation;
  if (node.runtime.phase !== "running") return;
  reportForeignTree(node, { path, root }, result);
  // A deletion or a reload that has arrived meanwhile needs an examination of its own.
  if (node.presence.examinations.get(path) === examination) applyExamination(node, operation, result);
  if (countExaminations(node) === 0) examineUnsettledPaths(node);
}

function applyExamination(
  node: NodeState,
  { path, root, examination }: ExamineOperation,
  result: DiskResult,
): void {
  // Startup has already reported the images of another `num-levels`.
  if (result.ok ? result.value.kind === "done" : result.code === "images_of_other_levels")
    return endExamination(node, path);
  if (getEntry(node.catalog, path).committed !== null) return endExamination(node, path);
  setTreeState(node.catalog, path, result.ok ? "unrecorded" : "unknown");
  examination.dueAt = nextRetryAt(examination.tries++, node.now);
  // The next attempt usually overcomes an error, or applies a deletion that had to wait for the log.
  if (examination.tries === 1 && (!result.ok || examination.hasNewDeletion)) return;
  if (result.ok && mayPeerReplace(node, path)) return;
  const place = `${root}${path.slice(keyOf(path).length + 1)}`;
  const problem = result.ok
    ? problemOf("tree_unrecorded", { place, command: `ciruela delete -d ${quoteShellArgument(path)}` })
    : problemOf("state_unknown", { place, error: result.code, detail: result.detail });
  // An append that the tree blocks has already reported it, and so has a scan that could not read it.
  const isReported =
    node.problems.list.get(`download ${path}`)?.fields.error === "already_exists" ||
    (!result.ok && [path, parentOf(path)].some((each) => isUnreadAt(node, each)));
  setProblem(node, `state of ${path}`, isReported ? null : problem);
}

/** The remedy of an unrecorded tree deletes its path on every server, so it must not be given for a path that is live elsewhere. */
function mayPeerReplace({ catalog, admission, antiEntropy, config, now }: NodeState, path: VPath): boolean {
  const [{ awaited, reports }, base] = [antiEntropy.catchUp, parentOf(path) ?? path];
  const differs = ({ seenAt, isComplete, unmatched }: PeerReport): boolean =>
    now.mono - seenAt < config.limits.silenceMs && (!isComplete || unmatched.has(base));
  return (
    getEntry(catalog, path).pending !== null ||
    [...admission.uploads.values()].some((each) => each.path === path) ||
    ((awaited === null || awaited.has(path) || awaited.has(base)) && [...reports.values()].some(differs)) ||
    [...antiEntropy.inFlight.values()].some((each) => each.base === base && each.undecided !== 0)
  );
}

/** Returns true if a deletion that has arrived may still have a tree to set aside. */
export function awaitsDeletionOfTree(node: NodeState): boolean {
  for (const [path, { hasNewDeletion }] of node.presence.examinations)
    if (hasNewDeletion && finalDeletionOf(node, path) !== null) return true;
  return false;
}

export function forgetUnsettledPaths(node: NodeState, key: string): void {
  for (const path of node.presence.examinations.keys()) if (keyOf(path) === key) endExamination(node, path);
}

/** Ends the examination of a path, if it has one, and clears its problem. */
export function endExamination(node: NodeState, path: VPath): void {
  if (!node.presence.examinations.delete(path)) return;
  if (getEntry(node.catalog, path).committed === null) setTreeState(node.catalog, path, "as_recorded");
  setProblem(node, `state of ${path}`, null);
}

/** Returns the time of the path's latest deletion, unless the path has been deployed since. */
function finalDeletionOf(node: NodeState, path: VPath): number | null {
  const time = deletionTimeOf(node, path);
  return time !== null && time >= (lastLoggedVersionOf(node, path)?.timestamp ?? 0) ? time : null;
}

function finalExpiryOf(node: NodeState, path: VPath): number | null {
  const last = lastLoggedVersionOf(node, path);
  return last === null || removalCauseOf(node, path, last) === "path_expired"
    ? expiryTimeOf(node, path)
    : null;
}

function lastLoggedVersionOf(node: NodeState, path: VPath): VersionRank | null {
  for (const { time, records } of entriesUntil(logAt(node.records, path), path, Infinity)) {
    const image = records.find(({ statement }) => statement.kind === RECORD_KINDS.version)?.statement.image;
    if (image !== undefined) return { image, timestamp: time };
  }
  return null;
}

function countExaminations({ runtime }: NodeState): number {
  return sum(runtime.operations.waiting.values(), ({ kind }) => kind === "examine_path");
}
