/**
 * Reports the versions that depend on the approval of a revoked key.
 *
 * The servers that have such a version keep it, but one that has missed it cannot tell it from a new deployment with a stolen key,
 * and rejects it. The others report that in advance, because one more approval prevents it.
 */
import { type Problem, problemOf } from "../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../boundary/status/problem-catalog.ts";
import { setNewest } from "../../core/base/bounded-map.ts";
import { quoteShellArgument } from "../../core/base/shell-quote.ts";
import { type VPath, keyOf } from "../../core/model/ids.ts";
import { type Statement, RECORD_KINDS } from "../../core/model/record.ts";
import { getEntry } from "../../reconciliation/catalog.ts";
import type { VersionRank } from "../../reconciliation/version.ts";
import { replaceProblems } from "../state/monitoring/problems.ts";
import type { NodeState } from "../state/node-state.ts";
import { findPermission, approvalsOf } from "./permissions.ts";
import { policyOf, type PolicyScope, wasRevokedAfter } from "./policy-history.ts";

export const REFUSED_APPROVALS_MAX = 1_000;
const SUBJECT = "approval of ";

/** Called once per gossip round. */
export function reportRevokedApprovals(node: NodeState): void {
  const { records: state, catalog, config } = node;
  const affected = config.directories.filter(({ key }) => (policyOf(node, key)?.revoked?.length ?? 0) > 0);
  const inputs = affected.length === 0 ? "" : `${state.digest} ${catalog.revision}`;
  if (state.approvalsCheckedFor === inputs) return;
  state.approvalsCheckedFor = inputs;
  const problems = new Map<ProblemSubject, Problem>();
  for (const directory of affected)
    for (const path of state.directories.get(directory.key)?.log.paths.keys() ?? []) {
      const { committed } = getEntry(catalog, path);
      if (committed !== null && dependsOnRevokedKey(node, { directory, path, from: "peer" }, committed))
        problems.set(
          `${SUBJECT}${path}`,
          problemOf("approval_revoked", {
            image: committed.image,
            command: approveCommandOf(node, path, committed),
          }),
        );
    }
  replaceProblems(node, SUBJECT, problems);
}

function dependsOnRevokedKey(node: NodeState, scope: PolicyScope, version: VersionRank): boolean {
  return (
    findPermission(node, scope, version, "accepted").length === 0 &&
    findPermission(node, scope, version, "recorded").length > 0
  );
}

/** Remembers that a peer has a record whose key we do not accept, if that record would count towards a threshold. */
export function noteRefusedKey({ records }: NodeState, { kind, path, image }: Statement): void {
  if (kind === RECORD_KINDS.approve || kind === RECORD_KINDS.version)
    setNewest(records.refusedApprovals, `${path} ${image}`, true, REFUSED_APPROVALS_MAX);
}

/** Returns the command that fixes it if a revoked key explains why a peer's version has too few approvals, and otherwise null. */
export function findApprovalRemedy(node: NodeState, path: VPath, version: VersionRank): string | null {
  const isRevoked =
    node.records.refusedApprovals.has(`${path} ${version.image}`) ||
    approvalsOf(node, path, version.image).some((each) => wasRevokedAfter(node, each, 0));
  return isRevoked ? approveCommandOf(node, path, version) : null;
}

function approveCommandOf(node: NodeState, path: VPath, { image }: VersionRank): string {
  const environment = policyOf(node, keyOf(path))?.environment ?? null;
  const option = environment === null ? "" : ` --environment ${environment}`;
  return `ciruela approve -d ${quoteShellArgument(path)}${option} --version ${image}`;
}
