/** The invariants of anti-entropy: reconciliations and offers make progress, and no digest is silently outdated. */
import { assert } from "../../../core/base/assert.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { revisionOf } from "../../../reconciliation/catalog.ts";
import { listingKeyOf, RECONCILED_DIGESTS_MAX } from "../../state/replication/anti-entropy.ts";
import { RECONCILIATIONS_MAX, SOURCES_MAX } from "./anti-entropy.ts";
import { BACKLOG_MAX } from "./download-queue.ts";

export function assertInvariants(node: NodeState, work: OutstandingWork): void {
  const { antiEntropy, catalog, downloads, admission, records, config } = node;
  const { inFlight, backlog, catchUp, digests } = antiEntropy;
  const listings = [...work.requests("listing"), ...work.operations("listing_digest")];
  for (const [key, { base, digest, sources, undecided }] of inFlight) {
    assert(key === listingKeyOf(base, digest), "a reconciliation is indexed by its listing");
    assert(sources.length <= SOURCES_MAX, "a reconciliation's sources are within their limit");
    assert(
      undecided === null ? listings.some((each) => each.key === key) : undecided > 0,
      "a reconciliation waits for its listing or for an undecided offer",
    );
  }
  const { downloadsPerBaseMax, downloadsInflightMax, pendingUploadsMax } = config.limits;
  const awaitsRecords = records.verifying > 0 || (records.reconciliation !== null && !catchUp.isDone);
  const hasFreeSlot =
    downloads.running.size + admission.uploads.size <
    Math.min(downloadsPerBaseMax, downloadsInflightMax, pendingUploadsMax / 2);
  assert(
    backlog.length === 0 || awaitsRecords || !hasFreeSlot,
    "an offer waits only for a download slot or for records",
  );
  for (const base of [...catalog.bases.keys(), ...digests.keys()])
    assert(
      (digests.get(base)?.revision ?? 0) === revisionOf(catalog, base) ||
        catalog.dirty.has(base) ||
        work.operations("own_digest").some((each) => each.base === base),
      "the digest of a base directory is current, or will be computed again",
    );
  assert(
    inFlight.size <= RECONCILIATIONS_MAX && backlog.length <= BACKLOG_MAX,
    "the reconciliations and offers are within their limits",
  );
  assert(
    antiEntropy.reconciled.size <= RECONCILED_DIGESTS_MAX,
    "the reconciled digests are within their limit",
  );
  assert(!catchUp.isDone || catchUp.reports.size === 0, "the catch-up keeps no reports once it is done");
}
