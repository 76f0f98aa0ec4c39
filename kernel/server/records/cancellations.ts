/**
 * Reads from a path's log what its cancellations forbid, beyond the version that they sign.
 *
 * A cancellation is dated just after the version that it cancels, so its timestamp cannot supersede a job that started in
 * between. Its record therefore states when it was issued. That time binds only clients, and peers still converge by timestamp.
 * A plain `sync` is dated after its scan, so it states its age instead, and any rollback within that time supersedes it.
 */
import type { VPath } from "../../core/model/ids.ts";
import { getEntry, headOf } from "../../reconciliation/catalog.ts";
import { roleAt } from "../../reconciliation/logged-version.ts";
import { entriesUntil } from "../../reconciliation/record-log.ts";
import { compareVersions } from "../../reconciliation/version.ts";
import { isHalted } from "../state/releases/halted-rollouts.ts";
import { unchangedSince } from "../state/releases/history.ts";
import type { NodeState } from "../state/node-state.ts";
import type { Upload } from "../state/replication/admission.ts";
import { logAt } from "../state/replication/records.ts";

/** A cancellation concerns the newest version, so only aborted or concurrent uploads can follow it and be older than its issue. */
const EXAMINED_ENTRIES_MAX = 16;

/** Returns when the path's latest cancellation was issued, or null if a later version has been committed since. */
export function cancellationTimeOf({ records, catalog, config, now }: NodeState, path: VPath): number | null {
  const committedAt = getEntry(catalog, path).committed?.timestamp ?? 0;
  let [latest, examined] = [committedAt, 0];
  for (const entry of entriesUntil(logAt(records, path), path, Infinity)) {
    if (++examined > EXAMINED_ENTRIES_MAX) break;
    // Admission checks only the timestamp, and a wrong clock must not block deployments for longer than that could.
    for (const { issued = 0 } of entry.records.map(({ statement }) => statement))
      if (issued <= now.wall + config.limits.futureSkewMs) latest = Math.max(latest, issued);
  }
  return latest > committedAt ? latest : null;
}

/** Returns true if the upload's version was halted, or if its command started before a cancellation or a rollback. */
export function isCancelledUpload(node: NodeState, { path, version, sender }: Upload): boolean {
  const entry = getEntry(node.catalog, path);
  // A canary keeps a halted version, and may have to repair it.
  if (entry.committed !== null && compareVersions(entry.committed, version) === 0) return false;
  if (isHalted(node, path, version)) return true;
  if (sender.kind !== "client" || headOf(entry)?.image === version.image) return false;
  if (sender.startedAt !== undefined) return hasRolledBackSince(node, path, sender.startedAt);
  return sender.isDated === true && version.timestamp < (cancellationTimeOf(node, path) ?? 0);
}

/**
 * Both clocks must agree. The signer's may be ahead, and a server that was behind may only just have applied an old rollback.
 *
 * @param since a time on the monotonic clock
 */
function hasRolledBackSince(node: NodeState, path: VPath, since: number): boolean {
  const { committed } = getEntry(node.catalog, path);
  if (committed === null || (unchangedSince(node.history, path) ?? -Infinity) <= since) return false;
  const isRestored = roleAt(logAt(node.records, path), path, committed) === "restore";
  const rolledBackAt = cancellationTimeOf(node, path) ?? (isRestored ? committed.timestamp : 0);
  return rolledBackAt > node.now.wall - (node.now.mono - since);
}
