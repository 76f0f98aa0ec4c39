/** Decides whether a server relays a request for status pages, to which address, and with which credentials. */
import type { Address } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import {
  parseRelayRequest,
  printDelegatedRequest,
  type RelayTarget,
  relayTimeoutMs,
} from "../../../boundary/status/relay.ts";
import { okResult, errorResult, type Result } from "../../../core/base/result.ts";
import type { PublicKey } from "../../../signatures/public-key.ts";

export type RelayPlan = {
  /**
   * The address of the server whose pages are requested, or `self` if a load balancer has sent the request to that very
   * server.
   */
  readonly address: Address | "self";
  readonly paths: readonly string[];
  /**
   * If true, use TLS with the cluster key. If false, use plaintext and never present the key, even if the target asks
   * for it.
   */
  readonly isDelegated: boolean;
  readonly timeoutMs: number;
};

/**
 * Validates a relay request, and determines its target and credentials.
 *
 * @param userKeys the keys that the requester has authenticated with over TLS, possibly none. Null for a plaintext
 *   request.
 */
export function planRelay(
  node: NodeState,
  userKeys: readonly PublicKey[] | null,
  url: string,
): Result<RelayPlan, "not_relayable" | "not_listed"> {
  const request = parseRelayRequest(url);
  if (request === null) return errorResult("not_relayable", "Only status endpoints can be relayed.");
  const address = listedAddressOf(node, request);
  if (address === null) return errorResult("not_listed", "That server is not in the peer list.");
  return okResult({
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
