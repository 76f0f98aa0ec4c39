/** Moves a server to another address, and publishes addresses in DNS. The two are separate actions, because DNS lags. */
import type { Host } from "../../world/hosts/host-types.ts";
import { movedAddressOf } from "../../world/network/addresses.ts";
import { configure, currentAddressOf, type SimulatedCluster } from "../cluster/cluster-state.ts";
import { setPeers } from "../cluster/config-changes.ts";
import { peerFileOf } from "../cluster/create-server.ts";
import type { NodeSpec } from "../protocols/protocol-interface.ts";

/** Moves a stopped server. Every server, including this one, still resolves the previous address. */
export function changeAddress(cluster: SimulatedCluster, { name, station }: Host, nth: number): void {
  const [spec, address] = [cluster.model.config(name), movedAddressOf(name, nth)];
  configure(cluster, { listedAddress: spec.address, ...spec, address });
  cluster.world.network.moveEndpoint(station, address);
}

export function setDnsResponse(cluster: SimulatedCluster, name: string, servers: readonly string[]): boolean {
  const [spec, peers] = [cluster.nodes.get(name), peerFileOf(cluster, name, servers)];
  if (spec === undefined || cluster.left.has(name)) return false;
  configure(cluster, { ...spec, listedAddress: servers.includes(name) ? spec.address : null });
  cluster.peerFiles.set(name, peers);
  return setPeers(cluster, name, peers);
}

/** Replaces the outdated addresses that a server resolves, if there are any. */
export function refreshAddresses(cluster: SimulatedCluster, name: string): void {
  const spec = cluster.model.config(name);
  const peers = withCurrentAddresses(cluster, spec.peers);
  const isOwnOutdated = (spec.listedAddress ?? spec.address) !== spec.address;
  if (isOwnOutdated) configure(cluster, { ...spec, listedAddress: spec.address });
  if (isOwnOutdated || peers.some((peer, at) => peer !== spec.peers[at])) setPeers(cluster, name, peers);
}

export function withCurrentAddresses(cluster: SimulatedCluster, peers: NodeSpec["peers"]): NodeSpec["peers"] {
  return peers.map((peer) => {
    const address = currentAddressOf(cluster, peer.name);
    return address === peer.address ? peer : { ...peer, address };
  });
}
