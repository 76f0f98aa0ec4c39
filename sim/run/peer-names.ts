/**
 * Simulates DNS changes for the names in a peer file: a name may resolve to both an IPv4 and an IPv6 address, or
 * temporarily to none.
 *
 * The affected servers resolve their peers' names periodically, as the daemon does.
 */
import type { Address } from "../../kernel/ids.ts";
import {
  askAgain,
  createPeerList,
  dueNames,
  learned,
  newsOf,
  type PeerList,
  setNames,
} from "../../kernel/peer-list.ts";
import { addressOf } from "../network/addresses.ts";
import type { Cluster, PeerNames } from "./cluster.ts";
import type { Host } from "../world/host-types.ts";
import type { Leads } from "../script/life.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";

const TICK = 2 * SECOND;
const ANSWER = 10 * MILLISECOND;

/** Changes how one name resolves on a server. Returns false if the name is not in the server's peer file. */
export function setLeads(cluster: Cluster, host: Host, name: string, leads: Leads): boolean {
  const spec = cluster.nodes.get(host.name);
  if (cluster.healed || spec?.peers.some((peer) => peer.name === name) !== true) return false;
  if (leads === "both") addSecond(cluster, name);
  const known = cluster.peerNames.get(host.name);
  const names = known ?? { list: createPeerList(), resolutions: new Map<string, Leads>() };
  names.resolutions.set(name, leads);
  askAgain(names.list);
  cluster.coverage.hit("peers", host);
  if (known !== undefined) return true;
  cluster.peerNames.set(host.name, names);
  const texts = [...new Set(spec.peers.map((peer) => peer.name))];
  setNames(
    names.list,
    texts.map((text) => ({ text, name: addressOf(text) })),
    host.clock.now().mono,
  );
  tick(cluster, host, names);
  return true;
}

function tick(cluster: Cluster, host: Host, { list, resolutions: leads }: PeerNames): void {
  const { world } = cluster;
  if (cluster.healed) return;
  for (const { text } of dueNames(list, host.clock.now().mono))
    world.timeline.after(ANSWER, () => {
      learned(list, text, addressesOf(text, leads.get(text) ?? "one"), host.clock.now().mono);
      tell(cluster, host, list);
    });
  world.timeline.after(TICK, () => tick(cluster, host, { list, resolutions: leads }));
}

/**
 * Sends the resolved peers to the server. The original peer file is saved, so that it can be restored when the faults
 * end.
 */
function tell(cluster: Cluster, host: Host, list: PeerList): void {
  const spec = cluster.nodes.get(host.name);
  const isOpen = [...list.resolutions.values()].some(({ isResolving: asking }) => asking);
  const news = cluster.healed || isOpen ? null : newsOf(list, host.clock.now().mono);
  if (spec === undefined || news === null) return;
  if (!cluster.peerFiles.has(host.name)) cluster.peerFiles.set(host.name, spec.peers);
  cluster.nodes.set(host.name, { ...spec, peers: news.peers });
  cluster.oracle.listed(
    host.name,
    news.peers.map(({ address }) => address),
  );
  host.feed({ kind: "peers_resolved", ...news });
}

function addressesOf(name: string, leads: Leads): readonly Address[] {
  if (leads === "none") return [];
  return leads === "one" ? [addressOf(name)] : [addressOf(name), secondOf(name)];
}

function secondOf(name: string): Address {
  return addressOf(name).replace(
    /^([\d.]+):/,
    (_, ip: string) => `[fd00::${ip.split(".").join(":")}]:`,
  ) as Address;
}

function addSecond({ world }: Cluster, name: string): void {
  const station = world.host(name)?.station;
  if (station !== undefined) world.network.addAddress(station, secondOf(name));
}
