/**
 * Reports the paths that this server still serves, although a peer has a deletion or an expiry for them.
 *
 * A server refuses such a record if it does not accept the key, or if its policy differs from the peer's. The peer never takes
 * the path back, so the cluster stays divided until a user deletes or deploys the path again. The record may be unverified, and
 * must cause nothing but this report.
 */
import { rfc3339 } from "../../core/base/rfc3339.ts";
import type { VPath } from "../../core/model/ids.ts";
import type { Statement } from "../../core/model/record.ts";
import { getEntry } from "../../reconciliation/catalog.ts";
import { isRemoval } from "../../reconciliation/record-log.ts";
import { setProblem } from "../state/monitoring/problems.ts";
import type { NodeState } from "../state/node-state.ts";
import { hasExpired, removalCauseOf } from "./removal-rules.ts";

/** Remembers a peer's record that we have refused, if it would have removed the live version. */
export function noteRefusedRecord(node: NodeState, statement: Statement, reason: string): void {
  const { path, time, expires } = statement;
  const { refusedRemovals } = node.records;
  if (!isRemoval(statement) || time > node.now.wall + node.config.limits.futureSkewMs) return;
  if (expires !== undefined && !hasExpired(node, path, expires)) return;
  if (isStillServed(node, path, time) && time > (refusedRemovals.get(path)?.time ?? -1))
    refusedRemovals.set(path, { time, reason });
}

function isStillServed(node: NodeState, path: VPath, time: number): boolean {
  const { committed } = getEntry(node.catalog, path);
  return (
    committed !== null &&
    committed.timestamp <= time &&
    removalCauseOf(node, path, committed.timestamp) === null
  );
}

/** Called once per gossip round. It waits for the records in flight, which may have an acceptable signature or an approval. */
export function reportRefusedRemovals(node: NodeState): void {
  const { refusedRemovals, reconciliation, verifying } = node.records;
  if (reconciliation !== null || verifying > 0) return;
  for (const [path, { time, reason }] of refusedRemovals) {
    const isServed = isStillServed(node, path, time);
    if (!isServed) refusedRemovals.delete(path);
    const message = isServed ? describeRefusal(time, reason) : null;
    const subject = `deletion of ${path}` as const;
    if (node.problems.list.get(subject) !== message) setProblem(node, subject, message);
  }
}

function describeRefusal(time: number, reason: string): string {
  const signed = rfc3339(time).slice(0, 16).replace("T", " ");
  const [cause, remedy] =
    reason === "signature_mismatch"
      ? ["does not accept its key", "with a current key"]
      : [`has a policy that rejects it (${reason})`, "after giving all servers the same server.yaml"];
  return `another server has removed this path because of a record signed on ${signed} UTC, but this server ${cause}, and still serves the path: delete the path or deploy it again ${remedy}`;
}
