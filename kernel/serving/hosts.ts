/** The part of a response that tells a client which other servers are configured for a path. */
import { peersFor } from "../gossip/view.ts";
import type { ConnId, VPath } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import type { HostList } from "../wire/message.ts";

export function hostListFor(
  node: NodeState,
  conn: ConnId,
  path: VPath,
  { withAddresses }: { readonly withAddresses: boolean },
): HostList {
  const { machine, port } = node.config;
  const peers = peersFor(node.gossip.view, path);
  // A name has no port, so it is useful only for a peer on this server's port.
  const samePort = peers.filter(({ address }) => address.endsWith(`:${port}`));
  const hosts = new Map(samePort.map((peer) => [peer.machine, peer.name]));
  // A client that offers no feature may be 0.6.12, and gets exactly the response that it knows.
  if ((node.links.conns.get(conn)?.features?.length ?? 0) === 0) return { hosts };
  const addresses = new Map(withAddresses ? peers.map((peer) => [peer.machine, peer.address]) : []);
  return { hosts, details: { machine, port, addresses } };
}
