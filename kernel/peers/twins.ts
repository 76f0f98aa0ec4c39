/**
 * Servers that share a machine id, as copies of a virtual machine do. A server may also have several addresses, or start again at
 * another one. Only the random text `run` of its status page tells: two runs that are there at one time are two servers.
 *
 *   an id at two addresses -> both pages are read -> one run: one server
 *                                               `-> two runs -> the first page is read again, and still has its own: twins
 *
 * Each of them counts as a server by its address. Peers would hear one of them where the other was a moment ago, and neither hears
 * the other, since it takes its datagrams for its own.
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

/** Two addresses of one server are compared again after this time. */
const LASTING_MS = 600_000;
const TOLD_MAX = 4;

/** A packet has come from a listed address at which its machine was not heard before it. */
export function machineMoved(node: NodeState, place: ListedAddress, machine: MachineId): void {
  const { view } = node.gossip;
  const former = view.listed.get(view.peers.get(machine)?.address ?? place.address);
  if (former === undefined || former === place || former.heardAt === null) return;
  if (node.now.mono - former.heardAt >= node.config.limits.silentAfterMs) return; // it is not there any more
  const [there, here] = [former, place].map(({ address }) => node.peers.runs.get(address));
  const isCompared = there !== undefined && there.machine === machine && here?.text === there.text;
  if (isCompared && node.now.mono - Math.min(there.until, here.until) < LASTING_MS) return;
  if (view.twins.has(former.address) && view.twins.has(place.address)) return;
  askIdentity(node, former);
  askIdentity(node, place);
}

/** A listed address was asked for its status page. */
export function runRead(node: NodeState, address: Address, body: Uint8Array | null): void {
  const { peers, gossip, config } = node;
  const place = gossip.view.listed.get(address);
  const page = pageOf(body);
  const machine = page === null ? null : machineIn(page);
  if (place === undefined || page === null || machine === null) return;
  const text = textIn(page, "run") ?? "";
  if (text === peers.run) {
    peers.ownAddresses.add(address);
    return setTwin(gossip.view, place, null);
  }
  // A datagram with our id came from where another server is heard: its sender was made up.
  if (machine === config.machine && place.occupant !== null) return;
  peers.ownAddresses.delete(address);
  place.lastMachine = machine;
  const before = peers.runs.get(address);
  const isSame = before?.machine === machine && before.text === text;
  const run = { machine, text, since: isSame ? before.since : node.now.mono, until: node.now.mono };
  peers.runs.set(address, run);
  const isKnown = gossip.view.twins.has(address);
  if (isKnown || machine === config.machine) setTwin(gossip.view, place, nameOf(run));
  if (machine === config.machine) {
    place.heardAt = node.now.mono;
    if (isKnown) return;
    askPlace(gossip.view, place, node.now.mono, node.life.prng, node.out); // so that it finds this one
    return tellTwins(node);
  }
  for (const [other, each] of peers.runs) {
    const there = gossip.view.listed.get(other);
    if (there === undefined || each.machine !== machine || each.text === text) continue;
    if (areAtOneTime(each, run)) {
      setTwin(gossip.view, there, nameOf(each));
      setTwin(gossip.view, place, nameOf(run));
    } else if (!gossip.view.twins.has(other)) {
      there.identityAskedAt = null; // at once: it may have started again since its page was read
      askIdentity(node, there);
    }
  }
}

function nameOf({ machine, text }: Run): string {
  return `${machine} ${text}`;
}

function areAtOneTime(a: Run, b: Run): boolean {
  return a.since <= b.until && b.since <= a.until;
}

/** Once a round. One of them may have another id by now, or be off; then it is a listed server that is silent. */
export function lookAtTwins(node: NodeState): void {
  const { runs } = node.peers;
  const { view } = node.gossip;
  for (const address of runs.keys()) if (!view.listed.has(address)) runs.delete(address);
  for (const address of view.twins.keys()) {
    const place = view.listed.get(address);
    if (place === undefined) continue;
    const machine = place.occupant?.machine ?? place.lastMachine;
    if (runs.get(address)?.machine !== machine || isAlone(node, place)) setTwin(view, place, null);
    else if (node.now.mono - (place.heardAt ?? 0) >= node.config.limits.recordExpiryMs / 2)
      askIdentity(node, place);
  }
  tellTwins(node);
}

function isAlone({ gossip: { view }, config }: NodeState, { address, lastMachine }: ListedAddress): boolean {
  const isOther = ([at, server]: readonly [Address, string]): boolean =>
    server !== view.twins.get(address) && view.listed.get(at)?.lastMachine === lastMachine;
  return lastMachine !== config.machine && ![...view.twins].some(isOther);
}

/** Of each server one address, and of those that were heard in the last minute. */
function tellTwins({ config, gossip: { view }, peers, problems, now }: NodeState): void {
  const [own = config.hostname] = [...peers.ownAddresses].toSorted(compareText);
  const byMachine = new Map<MachineId | null, Map<string, string>>();
  for (const [address, server] of [...view.twins].toSorted(([a], [b]) => compareText(a, b))) {
    const { lastMachine = null, heardAt = null } = view.listed.get(address) ?? {};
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
