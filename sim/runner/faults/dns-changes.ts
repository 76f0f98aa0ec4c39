/**
 * Simulates DNS changes for the names in a peer file: a name may resolve to both an IPv4 and an IPv6 address, or
 * temporarily to none.
 *
 * The affected servers resolve their peers' names periodically, as the daemon does.
 */
import type { Address } from "../../../kernel/core/model/ids.ts";
import {
  forceResolveAll,
  createPeerList,
  dueNames,
  recordResolution,
  takePeerListUpdate,
  setPeerNames,
} from "../../../kernel/gossip/peer-list.ts";
import { addressOf } from "../../world/network/addresses.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { NameResolution } from "../../scenarios/script/operator-verbs.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import { currentAddressOf, type SimulatedCluster, type PeerNames } from "../cluster/cluster-state.ts";
import { recordPeers } from "../cluster/config-changes.ts";

const RESOLVE_INTERVAL_MICROS = 2 * SECOND;
const RESOLVE_LATENCY_MICROS = 10 * MILLISECOND;

/** Changes how one name resolves on a server. Returns false if the name is not in the server's peer file. */
export function setNameResolution(
  cluster: SimulatedCluster,
  host: Host,
  name: string,
  resolution: NameResolution,
): boolean {
  const spec = cluster.nodes.get(host.name);
  if (cluster.healed || spec?.peers.some((peer) => peer.name === name) !== true) return false;
  if (resolution === "both") addIpv6Address(cluster, name);
  const known = cluster.peerNames.get(host.name);
  const names = known ?? {
    list: createPeerList(),
    resolutions: new Map<string, NameResolution>(),
  };
  names.resolutions.set(name, resolution);
  forceResolveAll(names.list);
  cluster.coverage.hit("peers", host);
  if (known !== undefined) return true;
  cluster.peerNames.set(host.name, names);
  const texts = [...new Set(spec.peers.map((peer) => peer.name))];
  setPeerNames(
    names.list,
    texts.map((text) => ({ text, name: addressOf(text) })),
    host.clock.now().mono,
  );
  tick(cluster, host, names);
  return true;
}

function tick(cluster: SimulatedCluster, host: Host, names: PeerNames): void {
  const { world } = cluster;
  const { list, resolutions } = names;
  if (cluster.healed) return;
  for (const { text } of dueNames(list, host.clock.now().mono))
    world.timeline.after(RESOLVE_LATENCY_MICROS, () => {
      const addresses = addressesOf(cluster, text, resolutions.get(text) ?? "one");
      recordResolution(list, text, addresses, host.clock.now().mono);
      notifyResolvedPeers(cluster, host, names);
    });
  world.timeline.after(RESOLVE_INTERVAL_MICROS, () => tick(cluster, host, names));
}

function notifyResolvedPeers(cluster: SimulatedCluster, host: Host, { list, resolutions }: PeerNames): void {
  const spec = cluster.nodes.get(host.name);
  const isResolving = [...list.resolutions.values()].some(({ isResolving }) => isResolving);
  const update = cluster.healed || isResolving ? null : takePeerListUpdate(list, host.clock.now().mono);
  if (spec === undefined || update === null) return;
  const unresolvedPeers = [...resolutions].flatMap(([name, to]) => (to === "none" ? name : []));
  recordPeers(cluster, { ...spec, unresolvedPeers }, update.peers);
  host.feed({ kind: "peers_resolved", ...update });
}

function addressesOf(
  cluster: SimulatedCluster,
  name: string,
  resolution: NameResolution,
): readonly Address[] {
  if (resolution === "none") return [];
  const address = currentAddressOf(cluster, name);
  return resolution === "one" ? [address] : [address, ipv6AddressOf(name)];
}

function ipv6AddressOf(name: string): Address {
  return addressOf(name).replace(
    /^([\d.]+):/,
    (_, ip: string) => `[fd00::${ip.split(".").join(":")}]:`,
  ) as Address;
}

function addIpv6Address({ world }: SimulatedCluster, name: string): void {
  const endpoint = world.host(name)?.station;
  if (endpoint !== undefined) world.network.addAddress(endpoint, ipv6AddressOf(name));
}
