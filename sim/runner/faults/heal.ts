/**
 * Ends the fault phase of a run. All core servers and clients recover, and so do the links between them.
 *
 * Servers outside the core stay broken, and Byzantine servers stay Byzantine.
 */
import { setPeers } from "../cluster/config-changes.ts";
import { leaveCluster, stepClock } from "./perform-action.ts";
import { FAULT_FREE_LINK, type NetworkEndpoint, TRAFFIC_KINDS } from "../../world/network/network.ts";
import { refreshAddresses, withCurrentAddresses } from "./address-changes.ts";
import { healSecurity } from "./security-changes.ts";
import { restoreFreeSpace } from "./operator-actions.ts";
import { unmountVolumes } from "./volume-mounts.ts";
import { type SimulatedCluster, isCore } from "../cluster/cluster-state.ts";

/** The slowest link over which a server is guaranteed to catch up. */
const BITS_PER_SECOND_MIN = 56_000;

const CLOCK_ERROR_MS_MAX = 150_000; // the operator corrects a clock that is further off than this

export function healCluster(cluster: SimulatedCluster): void {
  const { world, nodes, clients, readers, script } = cluster;
  const watchers = cluster.watchers.map(({ host }) => host);
  const others = [...clients.keys(), ...readers.names(), ...cluster.changes.names(), ...watchers];
  const shouldHeal = (name: string): boolean => others.includes(name) || isCore(script, name);
  world.trace.note("heal all");
  healLinks(cluster, shouldHeal);
  cluster.healed = true;
  for (const name of cluster.faults.keys()) if (shouldHeal(name)) cluster.faults.delete(name);
  for (const host of clonesIn(cluster)) leaveCluster(cluster, host);
  healPeerFiles(cluster, shouldHeal);
  for (const name of nodes.keys()) if (shouldHeal(name)) refreshAddresses(cluster, name);
  healSecurity(cluster);
  for (const name of [...nodes.keys(), ...others]) {
    const host = world.host(name);
    if (host === undefined || !shouldHeal(name)) continue;
    host.resume();
    host.setSlowness(1);
    host.starve(0, 0);
    host.unhang();
    restoreFreeSpace(cluster, host);
    unmountVolumes(cluster, host);
    host.station.stalledUntil = 0;
    for (const link of [host.station.up, host.station.down]) {
      if (link.bitsPerSecond >= BITS_PER_SECOND_MIN) continue;
      link.bitsPerSecond = BITS_PER_SECOND_MIN;
      cluster.deliveries.rateChanged(world.timeline.now());
    }
    if (!nodes.has(name) || cluster.left.has(name)) continue;
    const error = host.clock.errorMs();
    if (Math.abs(error) > CLOCK_ERROR_MS_MAX) stepClock(cluster, host, -error);
    cluster.stopped.delete(name);
    host.start();
  }
}

function healLinks({ world, script }: SimulatedCluster, shouldHeal: (name: string) => boolean): void {
  const { network } = world;
  const { loss, burst, dup, flip, corrupt, mtu, tail } = FAULT_FREE_LINK;
  const faultFreeRule = { loss, burst, dup, flip, corrupt, mtu, tail };
  const endpoints = world.hosts().map(({ station: endpoint }) => endpoint);
  const pairs = endpoints.flatMap((from) => endpoints.map((to) => [from, to] as const));
  const isHealed = (from: NetworkEndpoint, to: NetworkEndpoint): boolean =>
    shouldHeal(from.name) && shouldHeal(to.name);
  const cuts = TRAFFIC_KINDS.map((traffic) => ({
    what: traffic,
    ways: pairs
      .filter(([from, to]) => !isHealed(from, to) && !network.reaches(from, to, traffic))
      .map(([from, to]) => [from.name, to.name] as const),
  }));
  network.heal([["*", "*"]]);
  for (const { what: traffic, ways: directions } of cuts) network.cut(directions, traffic);
  if (script.cluster.core === undefined) network.addRule("*", "*", faultFreeRule);
  else
    for (const [from, to] of pairs)
      if (isHealed(from, to)) network.addRule(from.name, to.name, faultFreeRule);
}

function healPeerFiles(cluster: SimulatedCluster, shouldHeal: (name: string) => boolean): void {
  const { left } = cluster;
  for (const [name, peers] of cluster.peerFiles) {
    const remaining = withCurrentAddresses(
      cluster,
      peers.filter((peer) => !left.has(peer.name)),
    );
    if (shouldHeal(name)) setPeers(cluster, name, remaining);
  }
}

/** Returns the servers that duplicate the machine ID of an earlier server. */
function clonesIn({ nodes, world, left }: SimulatedCluster) {
  const seen = new Set<string>();
  const clones = [];
  for (const { name, machine } of nodes.values()) {
    const host = world.host(name);
    if (seen.has(machine) && host !== undefined && !left.has(name)) clones.push(host);
    seen.add(machine);
  }
  return clones;
}
