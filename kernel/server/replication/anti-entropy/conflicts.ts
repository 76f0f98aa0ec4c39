/**
 * Reports an append-only path at which a peer has another version. Neither server ever gives up its own, so only an operator
 * can end the divergence.
 */
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { quoteShellArgument } from "../../../core/base/shell-quote.ts";
import { type Address, nameOf, parentOf, type VPath } from "../../../core/model/ids.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import type { ListingDecision } from "../../../reconciliation/compare-listing.ts";
import { replaceProblems } from "../../state/monitoring/problems.ts";
import type { NodeState } from "../../state/node-state.ts";
import { invalidateReconciledBase } from "../../state/replication/anti-entropy.ts";

const SUBJECT = "conflict at ";

/** Called once per gossip round. A download that conflicts may still be aborted, so only a committed version counts. */
export function reportConflicts(node: NodeState): void {
  const problems = new Map<ProblemSubject, Problem>();
  for (const [path, { ours, theirs, address }] of node.antiEntropy.conflicts) {
    if (getEntry(node.catalog, path).committed?.image !== ours) continue;
    const command = `ciruela delete -d ${quoteShellArgument(path)}`;
    problems.set(
      `${SUBJECT}${path}`,
      problemOf("versions_conflict", { image: ours, peer_image: theirs, address, command }),
    );
  }
  replaceProblems(node, SUBJECT, problems);
}

/**
 * Compares a base directory again if a conflict with one of these peers has ended, because others may still have that version.
 *
 * @param decisions the comparison with their whole listing; empty if it equals ours
 */
export function reviewConflicts(
  { antiEntropy }: NodeState,
  base: VPath,
  peers: readonly Address[],
  decisions: readonly ListingDecision[] = [],
): void {
  if (antiEntropy.conflicts.size === 0) return;
  const remaining = new Set(
    decisions.flatMap((each) => (each.kind === "keep" && each.conflict ? each.name : [])),
  );
  for (const [path, { address }] of antiEntropy.conflicts)
    if (peers.includes(address) && parentOf(path) === base && !remaining.has(nameOf(path)))
      return invalidateReconciledBase(antiEntropy, base);
}
