/**
 * Ends the fault phase of a run. All core servers and clients recover, and so do the links between them.
 *
 * Servers outside the core stay broken, and Byzantine servers stay Byzantine.
 */
import { type Cluster, isCore } from "./cluster.ts";
import { peerFileOf } from "./servers.ts";
import { setPeers } from "./server-files.ts";
import { leave } from "./faults.ts";
import { CALM, type Station, TRAFFIC } from "../network/network.ts";
import { healSecurity } from "./security.ts";
import { freeSpace } from "./operator.ts";
import { unmountVolumes } from "./volumes.ts";
import { deedOf } from "../script/script.ts";

const CLOCK_ERROR_MS_MAX = 150_000; // the operator corrects a clock that is further off than this

export function heal(cluster: Cluster): void {
  const { world, nodes, clients, readers, script } = cluster;
  const others = [...clients.keys(), ...readers.names()];
  const heals = (name: string): boolean => others.includes(name) || isCore(script, name);
  world.trace.note("heal all");
  healWays(cluster, heals);
  cluster.healed = true;
  for (const name of cluster.faults.keys()) if (heals(name)) cluster.faults.delete(name);
  for (const host of clonesIn(cluster)) leave(cluster, host);
  healPeerFiles(cluster, heals);
  healSecurity(cluster);
  for (const name of [...nodes.keys(), ...others]) {
    const host = world.host(name);
    if (host === undefined || !heals(name)) continue;
    host.resume();
    host.setSlowness(1);
    host.unhang();
    freeSpace(cluster, host);
    unmountVolumes(cluster, host);
    host.station.stalledUntil = 0;
    if (!nodes.has(name) || cluster.left.has(name)) continue;
    const error = host.clock.errorMs();
    if (Math.abs(error) > CLOCK_ERROR_MS_MAX) {
      host.clock.stepWall(-error);
      cluster.oracle.clockSet(name, -error, world.timeline.now());
    }
    if (cluster.withDeletedImages.has(name)) host.crash("kept"); // a restart makes the server detect its deleted images
    host.start();
  }
}

function healWays({ world, script }: Cluster, heals: (name: string) => boolean): void {
  const { network } = world;
  const { loss, burst, dup, flip, corrupt, mtu, tail } = CALM;
  const calm = { loss, burst, dup, flip, corrupt, mtu, tail };
  const stations = world.hosts().map(({ station }) => station);
  const pairs = stations.flatMap((from) => stations.map((to) => [from, to] as const));
  const isHealed = (from: Station, to: Station): boolean => heals(from.name) && heals(to.name);
  const cuts = TRAFFIC.map((what) => ({
    what,
    ways: pairs
      .filter(([from, to]) => !isHealed(from, to) && !network.reaches(from, to, what))
      .map(([from, to]) => [from.name, to.name] as const),
  }));
  network.heal([["*", "*"]]);
  for (const { what, ways } of cuts) network.cut(ways, what);
  if (script.cluster.core === undefined) network.addRule("*", "*", calm);
  else for (const [from, to] of pairs) if (isHealed(from, to)) network.addRule(from.name, to.name, calm);
}

function healPeerFiles(cluster: Cluster, heals: (name: string) => boolean): void {
  const { nodes, left, script } = cluster;
  for (const [name, peers] of cluster.peerFiles) {
    if (!heals(name)) continue;
    setPeers(
      cluster,
      name,
      peers.filter((peer) => !left.has(peer.name)),
    );
  }
  // Make every server list all the others if the current peer files could prevent convergence. A server cannot get an
  // image if all its peers are Byzantine, have lost their copies, keep a conflicting image or have left. Likewise, no
  // server contacts the holder of the last copy unless a peer file lists it.
  const members = [...nodes.keys()].filter((name) => !left.has(name));
  const alone = members.some((name) => !nodes.get(name)?.peers.some((peer) => members.includes(peer.name)));
  const differing =
    script.lines.some(({ verb }) => ["config", "reload", "keys"].includes(deedOf(verb).kind)) ||
    script.cluster.core !== undefined;
  const hasForeign = script.lines.some(({ verb }) => deedOf(verb).kind === "put");
  const conflicts = script.cluster.append && (hasRivals(cluster) || hasForeign);
  if (cluster.hostile.size > 0 || cluster.hasDataLoss || differing || conflicts || (alone && members.length > 1)) {
    for (const name of members) if (heals(name)) setPeers(cluster, name, peerFileOf(name, members));
  }
}

/** Returns true if two uploads target the same path. */
export function hasRivals({ clients }: Cluster): boolean {
  const paths = [...clients.values()].map(({ upload }) => upload.path);
  return new Set(paths).size < paths.length;
}

/** Returns the servers that duplicate the machine ID of an earlier server. */
function clonesIn({ nodes, world, left }: Cluster) {
  const seen = new Set<string>();
  const clones = [];
  for (const { name, machine } of nodes.values()) {
    const host = world.host(name);
    if (seen.has(machine) && host !== undefined && !left.has(name)) clones.push(host);
    seen.add(machine);
  }
  return clones;
}
