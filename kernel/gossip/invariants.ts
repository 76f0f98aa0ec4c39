/** The invariants of the gossip state: the indexes of the peer table agree and are sorted, and untrusted input is limited. */
import { assert } from "../core/base/assert.ts";
import { all, isAscending, sum } from "../core/base/iterables.ts";
import { ECHOED_NONCES_MAX, UNLISTED_SENDERS_MAX } from "./address-aliases.ts";
import { hasNoGossipState } from "./peer-activity.ts";
import { EMPTY_PEER_STATE, UNLISTED_BUDGET_PER_ROUND } from "./peer-table.ts";
import type { GossipState } from "./state.ts";

export function assertInvariants({ view, deleted }: GossipState): void {
  const { listed, peers, activePeers, limits } = view;
  assert(listed.size <= limits.peersMax, "the peer list is within its limit");
  for (const addresses of [listed, view.selfAt, view.duplicateIds]) {
    assert(isAscending(addresses.keys(), String), "the peer table's addresses are sorted");
    assert(
      all(addresses.keys(), (address) => listed.has(address)),
      "the peer table forgets an address that is not listed",
    );
  }
  for (const list of [view.sorted, activePeers])
    assert(
      isAscending(list, ({ machine }) => machine),
      "the peers are sorted by machine ID",
    );

  // `peersOf` would merge the arrivals, and a check must not change the state.
  const known = [...view.sorted, ...view.arrived];
  const active = new Set(activePeers);
  assert(known.length === peers.size, "every peer is in the sorted list or among the arrivals");
  assert(
    all(activePeers, (peer) => peers.get(peer.machine) === peer),
    "an active peer is known",
  );
  for (const peer of known) {
    const { inProgress, watching, complete } = peer;
    assert(
      peers.get(peer.machine) === peer && peer.machine !== view.self,
      "a peer is indexed by its own machine ID",
    );
    assert(listed.get(peer.address)?.currentPeer === peer, "a peer is at a listed address");
    assert(
      hasNoGossipState(peer) || active.has(peer),
      "a peer with gossiped state is active, so that the state expires",
    );
    assert(
      Math.max(inProgress.size, watching.size, complete.size, peer.deleted.length) <= limits.recordPathsMax,
      "a peer's gossiped state is within its limit",
    );
  }
  assert(
    sum(listed.values(), ({ currentPeer }) => currentPeer !== null) === peers.size,
    "a peer is at only one address",
  );
  assert(
    EMPTY_PEER_STATE.inProgress.size + EMPTY_PEER_STATE.watching.size + EMPTY_PEER_STATE.complete.size === 0,
    "the collections that idle peers share stay empty",
  );
  assert(
    all(view.aliases, ([alias, entry]) => !listed.has(alias) && listed.get(entry.address) === entry),
    "an alias leads from an unlisted address to a listed one",
  );
  assert(
    view.unlistedNonces.size <= ECHOED_NONCES_MAX && view.unlistedSenders.size <= UNLISTED_SENDERS_MAX,
    "the state for unlisted hosts is within its limits",
  );
  assert(
    view.unlistedBudget >= 0 && view.unlistedBudget <= UNLISTED_BUDGET_PER_ROUND,
    "the budget for unlisted hosts is not overdrawn",
  );
  assert(
    deleted.every(({ until }, at) => until >= (deleted[at - 1]?.until ?? until)),
    "advertised deletions are in order of expiry",
  );
}
