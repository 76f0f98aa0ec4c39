/**
 * Reports the paths at which servers differ permanently, although no download, hook or key has failed.
 *
 *   a peer lists a version that we decline -> a minute later, its listing is fetched again -> still listed: a problem
 *
 * The second listing is the evidence that the difference lasts. A peer does not announce the removal of its last path, so a
 * difference that is not seen again expires.
 */
import type { DirectoryConfig } from "../../../boundary/config.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { sum } from "../../../core/base/iterables.ts";
import { supportsFeature } from "../../../core/features/feature.ts";
import { HOOK_EVENTS } from "../../../core/model/hook-events.ts";
import { type Address, joinVPath, parentOf, type VPath } from "../../../core/model/ids.ts";
import { describeAddress, peerAt, peersOf } from "../../../gossip/peer-table.ts";
import { getEntry, headOf } from "../../../reconciliation/catalog.ts";
import type { ListingDecision } from "../../../reconciliation/compare-listing.ts";
import { compareVersions } from "../../../reconciliation/version.ts";
import { removalCauseOf } from "../../records/removal-rules.ts";
import { awaitedServers, canaryOf, canaryStepOf, failedServerOf } from "../../releases/canary/commit-gate.ts";
import { replaceProblems } from "../../state/monitoring/problems.ts";
import type { NodeState } from "../../state/node-state.ts";
import { isHalted } from "../../state/releases/halted-rollouts.ts";
import { hookSettingsAt } from "../../state/releases/hooks.ts";
import type { Difference, ListingKey } from "../../state/replication/anti-entropy.ts";
import { findWithheldVersions } from "../../cluster/membership/large-blocks.ts";

const SUBJECT = "versions of ";
const RECHECK_MS = 60_000;
const EXPIRY_MS = 150_000;
/** A listing is untrusted, and can name any number of paths. */
const DIFFERENCES_MAX = 100;

type ComparedListing = {
  readonly base: VPath;
  readonly directory: DirectoryConfig;
  readonly address: Address;
  readonly key: ListingKey;
  readonly isWhole: boolean;
};

/** Returns true if a peer without records would differ with the same listing, although this one does not. */
export function recordDifferences(
  node: NodeState,
  listing: ComparedListing,
  decisions: readonly ListingDecision[],
): boolean {
  let needsRecords = false;
  const [{ base, address, key }, { differences }, seenAt] = [listing, node.antiEntropy, node.now.mono];
  const before = new Map(differences);
  if (listing.isWhole) forgetDifferences(node, base, address);
  for (const decision of decisions) {
    if (decision.kind !== "take" && decision.kind !== "future") continue;
    const [path, version] = [joinVPath(base, decision.name), decision.theirs];
    const code = path === null ? null : causeOf(node, listing, path, decision);
    needsRecords ||= path !== null && code === null && removalCauseOf(node, path, version) !== null;
    if (path === null || code === null || (differences.size >= DIFFERENCES_MAX && !differences.has(path)))
      continue;
    differences.set(path, { code, version, address, key, since: before.get(path)?.since ?? seenAt, seenAt });
  }
  return needsRecords && hasRecords(node, address);
}

export function forgetDifferences(
  { antiEntropy: { differences } }: NodeState,
  base: VPath,
  peer: Address,
): void {
  for (const [path, { address }] of differences)
    if (address === peer && parentOf(path) === base) differences.delete(path);
}

function causeOf(
  node: NodeState,
  { directory, address }: ComparedListing,
  path: VPath,
  decision: Extract<ListingDecision, { kind: "take" | "future" }>,
): Difference["code"] | null {
  const { theirs } = decision;
  if (getEntry(node.catalog, path).committed?.image === theirs.image) return null;
  if (decision.kind === "future") return "peer_version_future";
  if (removalCauseOf(node, path, theirs) !== null)
    return hasRecords(node, address) ? null : "peer_version_deleted";
  if (failedServerOf(node, path, theirs) !== null || isHalted(node, path, theirs))
    return "peer_version_halted";
  // With `auto-clean`, each server decides which paths it keeps.
  return decision.isAcceptable || directory.autoClean ? null : "peer_version_replayed";
}

export function hasRecords({ gossip }: NodeState, address: Address): boolean {
  return supportsFeature(peerAt(gossip.view, address) ?? undefined, "records");
}

/** Called once per gossip round. */
export function reportDifferences(node: NodeState): void {
  const { differences, reconciled } = node.antiEntropy;
  const problems = new Map<ProblemSubject, Problem>([
    ...findWithheldVersions(node),
    ...findStalledRollouts(node),
  ]);
  for (const [path, { code, version, address, key, since, seenAt }] of differences) {
    const head = headOf(getEntry(node.catalog, path));
    // A peer that supports records applies a removal, or reports why it does not.
    const isOver =
      (head !== null && compareVersions(head, version) >= 0) ||
      (removalCauseOf(node, path, version) !== null && hasRecords(node, address));
    if (node.now.mono - seenAt >= RECHECK_MS) reconciled.delete(key);
    if (node.now.mono - seenAt >= EXPIRY_MS || isOver) differences.delete(path);
    else if (seenAt - since >= RECHECK_MS)
      problems.set(
        `${SUBJECT}${path}`,
        problemOf(code, { server: describeAddress(node.gossip.view, address), image: version.image }),
      );
  }
  replaceProblems(node, SUBJECT, problems);
}

/** Each step of a rollout may take as long as its hooks, which the canaries are assumed to share with this server. */
function* findStalledRollouts(node: NodeState): Generator<readonly [ProblemSubject, Problem]> {
  for (const { path, pending, phase } of node.downloads.running.values()) {
    const canary = phase.kind === "held" ? canaryOf(node, path, pending) : null;
    if (canary === null) continue;
    const hooksMs = sum(HOOK_EVENTS, (event) => hookSettingsAt(node, path)[event]?.timeoutMs ?? 0);
    if (node.now.mono - canary.since < node.config.limits.stillMs + canaryStepOf(canary).step * hooksMs)
      continue;
    const machine = canary.failed ?? awaitedServers(node, canary)[0];
    if (machine === undefined) continue;
    const server = peersOf(node.gossip.view).find((peer) => peer.machine === machine)?.name ?? machine;
    yield [`${SUBJECT}${path}`, problemOf("rollout_stalled", { server, image: pending.image })];
  }
}
