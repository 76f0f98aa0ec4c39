/** Decides whether a server relays a request for status pages, to which address, and with which credentials. */
import type { Address } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { parseRelayRequest, printDelegatedRequest, type RelayTarget, relayTimeoutMs } from "../relay.ts";
import { accepted, refused, type Result } from "../result.ts";
import type { PublicKey } from "../signature/public-key.ts";

export type RelayPlan = {
  /** `self`: a load balancer has passed the request to the very server that it is about. */
  readonly address: Address | "self";
  readonly paths: readonly string[];
  /** True: over TLS, with the cluster key. False: in plaintext, and never with the cluster key, even if the target asks for it. */
  readonly isDelegated: boolean;
  readonly timeoutMs: number;
};

/** @param userKeys  the keys that the requester has proved over TLS, possibly none; null for a request in plaintext */
export function planRelay(
  node: NodeState,
  userKeys: readonly PublicKey[] | null,
  url: string,
): Result<RelayPlan, "not_relayable" | "not_listed"> {
  const request = parseRelayRequest(url);
  if (request === null) return refused("not_relayable", "Only status endpoints can be relayed.");
  const address = listedAddressOf(node, request);
  if (address === null) return refused("not_listed", "That server is not in the peer list.");
  return accepted({
    address,
    paths: request.pages.map((page) =>
      userKeys === null ? page : printDelegatedRequest({ keys: userKeys, page }),
    ),
    isDelegated: userKeys !== null,
    timeoutMs: relayTimeoutMs(request),
  });
}

function listedAddressOf(node: NodeState, { address, machine }: RelayTarget): RelayPlan["address"] | null {
  const { listed, peers, self } = node.gossip.view;
  if (address !== null && listed.has(address)) return address;
  if (machine === self) return "self";
  const peer = machine === null ? undefined : peers.get(machine);
  return peer !== undefined && listed.has(peer.address) ? peer.address : null;
}
