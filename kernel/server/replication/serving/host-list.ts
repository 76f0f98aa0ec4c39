/** Builds the host list in a response, from which a client learns the other servers that are configured for a path. */
import { peersServing } from "../../../gossip/peer-table.ts";
import type { ConnId, VPath } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { HostList } from "../../../core/wire/messages/message-types.ts";

export function hostListFor(
  node: NodeState,
  conn: ConnId,
  path: VPath,
  { withAddresses }: { readonly withAddresses: boolean },
): HostList {
  const { machine, port } = node.config;
  const peers = peersServing(node.gossip.view, path);
  // A host name carries no port, so it is only useful for peers that listen on the same port as this server.
  const samePort = peers.filter(({ address }) => address.endsWith(`:${port}`));
  const hosts = new Map(samePort.map((peer) => [peer.machine, peer.name]));
  // A client that offers no protocol features may be 0.6.12, so send it only the fields that 0.6.12 knows.
  if ((node.connections.conns.get(conn)?.features?.length ?? 0) === 0) return { hosts };
  const addresses = new Map(withAddresses ? peers.map((peer) => [peer.machine, peer.address]) : []);
  return { hosts, details: { machine, port, addresses } };
}
