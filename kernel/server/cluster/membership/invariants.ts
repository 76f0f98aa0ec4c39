/** The invariants of the membership module: every probe that is marked as in flight has a request, within its limit. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { PEERS_MAX } from "./clock-skew.ts";
import { TRACKED_MAX } from "./legacy-downloads.ts";
import { CLAIMS_MAX } from "./missed-config.ts";

export function assertInvariants({ membership, gossip, config }: NodeState, work: OutstandingWork): void {
  const { listed, identityRequests } = gossip.view;
  const { probesInFlight, delistings } = membership;
  const isRequested = (kind: "silent" | "dialect" | "configs", address: string): boolean =>
    work.operations(kind).some((each) => each.address === address);
  assert(
    identityRequests === work.operations("identity").length,
    "the identity requests in flight are counted",
  );
  assert(
    probesInFlight === work.operations("silent").length,
    "the failure detector counts its probes in flight",
  );
  assert(
    identityRequests <= config.limits.identityAsksMax && probesInFlight <= config.limits.silentAsksMax,
    "the probes in flight are within their limits",
  );
  for (const { address, probes, isDelisted } of listed.values()) {
    assert(
      probes?.isInFlight !== true || isRequested("silent", address),
      "a silent peer's probe in flight has a request",
    );
    assert(isDelisted === delistings.has(address), "exactly the delisted addresses have a grace period");
  }
  assert(
    all(delistings.keys(), (address) => listed.has(address)),
    "a grace period ends when its address is dropped",
  );
  assert(
    all(
      membership.peerVersions,
      ([address, { isInFlight }]) => !isInFlight || isRequested("dialect", address),
    ),
    "a version probe in flight has a request",
  );
  assert(
    all(
      membership.unknownConfigs,
      ([address, { isInFlight }]) => !isInFlight || isRequested("configs", address),
    ),
    "a config list that is being fetched has a request",
  );
  assert(membership.applied.claims.size <= CLAIMS_MAX, "the missed configurations are within their limit");
  assert(membership.clocks.samples.size <= PEERS_MAX, "the clock samples are within their limit");
  assert(
    membership.legacyDownloads.size <= TRACKED_MAX,
    "the downloads of 0.6.12 peers are within their limit",
  );
}
