/**
 * Detects servers that share a machine ID, as clones of a virtual machine do.
 *
 * One ID at two addresses can also be a single server that has several addresses or has restarted at a new one. Only
 * the random process ID on the status page (the "run" field) distinguishes the cases: two processes that exist at the
 * same time are two servers.
 *
 *   one ID at two addresses -> fetch both status pages -> same process: one server
 *                                                     `-> two processes -> refetch the first -> unchanged: duplicates
 *
 * Each duplicate is then tracked by its address. Otherwise peers would see one server jumping between addresses. The
 * duplicates ignore each other, because each takes the other's datagrams for its own.
 */
import { askPlace } from "../gossip/second-address.ts";
import { type ListedAddress, setTwin } from "../gossip/view.ts";
import type { Address, MachineId } from "../ids.ts";
import { machineIn, pageOf, textIn } from "../page.ts";
import { compareText } from "../text.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import { askIdentity } from "./identity.ts";
import type { Run } from "./state.ts";

/** Two addresses that belong to the same server are compared again after this time. */
const LASTING_MS = 600_000;
const TOLD_MAX = 4;

/** Checks for a duplicate ID when a machine's packet arrives from a different listed address than its previous one. */
export function machineMoved(node: NodeState, place: ListedAddress, machine: MachineId): void {
  const { view } = node.gossip;
  const former = view.listed.get(view.peers.get(machine)?.address ?? place.address);
  if (former === undefined || former === place || former.lastSeenAt === null) return;
  // The previous address has gone silent.
  if (node.now.mono - former.lastSeenAt >= node.config.limits.silentAfterMs) return;
  const [there, here] = [former, place].map(({ address }) => node.membership.incarnations.get(address));
  const isCompared = there !== undefined && there.machine === machine && here?.id === there.id;
  if (isCompared && node.now.mono - Math.min(there.until, here.until) < LASTING_MS) return;
  if (view.duplicateIds.has(former.address) && view.duplicateIds.has(place.address)) return;
  askIdentity(node, former);
  askIdentity(node, place);
}

/** Records the process ID on a peer's status page, and marks duplicates if another process has the same machine ID. */
export function runRead(node: NodeState, address: Address, body: Uint8Array | null): void {
  const { membership: peers, gossip, config } = node;
  const place = gossip.view.listed.get(address);
  const page = pageOf(body);
  const machine = page === null ? null : machineIn(page);
  if (place === undefined || page === null || machine === null) return;
  const text = textIn(page, "run") ?? "";
  if (text === peers.incarnationId) {
    peers.ownAddresses.add(address);
    return setTwin(gossip.view, place, null);
  }
  // A datagram with our ID came from an address where we see a different server, so its sender was forged.
  if (machine === config.machine && place.currentPeer !== null) return;
  peers.ownAddresses.delete(address);
  place.lastMachine = machine;
  const before = peers.incarnations.get(address);
  const isSame = before?.machine === machine && before.id === text;
  const run = { machine, id: text, since: isSame ? before.since : node.now.mono, until: node.now.mono };
  peers.incarnations.set(address, run);
  const isKnown = gossip.view.duplicateIds.has(address);
  if (isKnown || machine === config.machine) setTwin(gossip.view, place, nameOf(run));
  if (machine === config.machine) {
    place.lastSeenAt = node.now.mono;
    if (isKnown) return;
    askPlace(gossip.view, place, node.now.mono, node.runtime.prng, node.effects); // so that the clone detects us too
    return tellTwins(node);
  }
  for (const [other, each] of peers.incarnations) {
    const there = gossip.view.listed.get(other);
    if (there === undefined || each.machine !== machine || each.id === text) continue;
    if (areAtOneTime(each, run)) {
      setTwin(gossip.view, there, nameOf(each));
      setTwin(gossip.view, place, nameOf(run));
    } else if (!gossip.view.duplicateIds.has(other)) {
      there.identityRequestedAt = null; // recheck now: it may have restarted since
      askIdentity(node, there);
    }
  }
}

function nameOf({ machine, id: text }: Run): string {
  return `${machine} ${text}`;
}

function areAtOneTime(a: Run, b: Run): boolean {
  return a.since <= b.until && b.since <= a.until;
}

/**
 * Rechecks the known duplicates once per gossip round. One may have a new ID by now, or be down and so count as silent.
 */
export function lookAtTwins(node: NodeState): void {
  const { incarnations: runs } = node.membership;
  const { view } = node.gossip;
  for (const address of runs.keys()) if (!view.listed.has(address)) runs.delete(address);
  for (const address of view.duplicateIds.keys()) {
    const place = view.listed.get(address);
    if (place === undefined) continue;
    const machine = place.currentPeer?.machine ?? place.lastMachine;
    if (runs.get(address)?.machine !== machine || isAlone(node, place)) setTwin(view, place, null);
    else if (node.now.mono - (place.lastSeenAt ?? 0) >= node.config.limits.recordExpiryMs / 2)
      askIdentity(node, place);
  }
  tellTwins(node);
}

function isAlone({ gossip: { view }, config }: NodeState, { address, lastMachine }: ListedAddress): boolean {
  const isOther = ([at, server]: readonly [Address, string]): boolean =>
    server !== view.duplicateIds.get(address) && view.listed.get(at)?.lastMachine === lastMachine;
  return lastMachine !== config.machine && ![...view.duplicateIds].some(isOther);
}

/** Updates the `machine id` problem, which names one address for each recently seen server with a duplicate ID. */
function tellTwins({ config, gossip: { view }, membership: peers, problems, now }: NodeState): void {
  const [own = config.hostname] = [...peers.ownAddresses].toSorted(compareText);
  const byMachine = new Map<MachineId | null, Map<string, string>>();
  for (const [address, server] of [...view.duplicateIds].toSorted(([a], [b]) => compareText(a, b))) {
    const { lastMachine = null, lastSeenAt: heardAt = null } = view.listed.get(address) ?? {};
    if (heardAt === null || now.mono - heardAt >= config.limits.recordExpiryMs) continue;
    const first = lastMachine === config.machine ? [["", `this server (${own})`] as const] : [];
    const servers = byMachine.get(lastMachine) ?? new Map<string, string>(first);
    if (!servers.has(server)) servers.set(server, address);
    byMachine.set(lastMachine, servers);
  }
  const told = Array.from(byMachine.values(), (servers) => [...servers.values()]).filter(
    ({ length }) => length > 1,
  );
  const what = told.map((servers) => `${servers.slice(0, TOLD_MAX).join(" and ")} have the same machine ID`);
  const remedy =
    "they ignore each other until you give each its own /etc/machine-id (run systemd-machine-id-setup) and restart it";
  problem({ problems }, "machine id", what.length === 0 ? null : `${what.join("; ")}: ${remedy}`);
}
