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
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { sendChallenge } from "../../../gossip/address-aliases.ts";
import { type PeerListEntry, setDuplicateId } from "../../../gossip/peer-table.ts";
import type { Address, MachineId } from "../../../core/model/ids.ts";
import {
  machineIdFieldOf,
  parseJsonPage,
  stringFieldOf,
} from "../../../boundary/status/status-page-parser.ts";
import { compareText } from "../../../core/base/text.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { requestIdentity } from "./verify-machine-id.ts";
import type { PeerIncarnation } from "../../state/cluster/membership.ts";

/** Interval after which we check again that two addresses with the same machine ID really belong to one server. */
const RECHECK_INTERVAL_MS = 600_000;
const NAMED_SERVERS_MAX = 4;

/**
 * Checks whether two servers share a machine ID, when a packet with that ID arrives from a different listed address
 * than before.
 */
export function handleMachineMoved(node: NodeState, entry: PeerListEntry, machine: MachineId): void {
  const { view } = node.gossip;
  const former = view.listed.get(view.peers.get(machine)?.address ?? entry.address);
  if (former === undefined || former === entry || former.lastSeenAt === null) return;
  // If the previous address of this machine ID has gone silent, the server has simply moved.
  if (node.now.mono - former.lastSeenAt >= node.config.limits.silentAfterMs) return;
  const [formerIncarnation, currentIncarnation] = [former, entry].map(({ address }) =>
    node.membership.incarnations.get(address),
  );
  const isCompared =
    formerIncarnation !== undefined &&
    formerIncarnation.machine === machine &&
    currentIncarnation?.id === formerIncarnation.id;
  if (
    isCompared &&
    node.now.mono - Math.min(formerIncarnation.until, currentIncarnation.until) < RECHECK_INTERVAL_MS
  )
    return;
  if (view.duplicateIds.has(former.address) && view.duplicateIds.has(entry.address)) return;
  requestIdentity(node, former);
  requestIdentity(node, entry);
}

/**
 * Records the incarnation ID on a peer's status page, and flags a duplicate if another running server has the same
 * machine ID.
 */
export function recordIncarnation(node: NodeState, address: Address, body: Uint8Array | null): void {
  const { membership, gossip, config } = node;
  const entry = gossip.view.listed.get(address);
  const page = parseJsonPage(body);
  const machine = page === null ? null : machineIdFieldOf(page);
  if (entry === undefined || page === null || machine === null) return;
  const id = stringFieldOf(page, "run") ?? "";
  if (id === membership.incarnationId) {
    membership.ownAddresses.add(address);
    return setDuplicateId(gossip.view, entry, null);
  }
  // A datagram with our own machine ID came from an address that belongs to a different server, so its source address
  // was forged.
  if (machine === config.machine && entry.currentPeer !== null) return;
  membership.ownAddresses.delete(address);
  entry.lastMachine = machine;
  const before = membership.incarnations.get(address);
  const isSame = before?.machine === machine && before.id === id;
  const incarnation = { machine, id, since: isSame ? before.since : node.now.mono, until: node.now.mono };
  membership.incarnations.set(address, incarnation);
  const isKnown = gossip.view.duplicateIds.has(address);
  if (isKnown || machine === config.machine) setDuplicateId(gossip.view, entry, identityOf(incarnation));
  if (machine === config.machine) {
    entry.lastSeenAt = node.now.mono;
    if (isKnown) return;
    sendChallenge(gossip.view, entry, node.now.mono, node.runtime.prng, node.effects); // so that the clone detects us too
    return reportDuplicateIds(node);
  }
  for (const [other, each] of membership.incarnations) {
    const otherEntry = gossip.view.listed.get(other);
    if (otherEntry === undefined || each.machine !== machine || each.id === id) continue;
    if (overlapInTime(each, incarnation)) {
      setDuplicateId(gossip.view, otherEntry, identityOf(each));
      setDuplicateId(gossip.view, entry, identityOf(incarnation));
    } else if (!gossip.view.duplicateIds.has(other)) {
      otherEntry.identityRequestedAt = null; // recheck now: it may have restarted since
      requestIdentity(node, otherEntry);
    }
  }
}

function identityOf({ machine, id }: PeerIncarnation): string {
  return `${machine} ${id}`;
}

function overlapInTime(a: PeerIncarnation, b: PeerIncarnation): boolean {
  return a.since <= b.until && b.since <= a.until;
}

/**
 * Rechecks the known duplicates once per gossip round. One may have a new ID by now, or be down and so count as silent.
 */
export function checkDuplicateIds(node: NodeState): void {
  const { incarnations } = node.membership;
  const { view } = node.gossip;
  for (const address of incarnations.keys()) if (!view.listed.has(address)) incarnations.delete(address);
  for (const address of view.duplicateIds.keys()) {
    const entry = view.listed.get(address);
    if (entry === undefined) continue;
    const machine = entry.currentPeer?.machine ?? entry.lastMachine;
    if (incarnations.get(address)?.machine !== machine || hasUniqueId(node, entry))
      setDuplicateId(view, entry, null);
    else if (node.now.mono - (entry.lastSeenAt ?? 0) >= node.config.limits.recordExpiryMs / 2)
      requestIdentity(node, entry);
  }
  reportDuplicateIds(node);
}

function hasUniqueId(
  { gossip: { view }, config }: NodeState,
  { address, lastMachine }: PeerListEntry,
): boolean {
  const isOther = ([at, server]: readonly [Address, string]): boolean =>
    server !== view.duplicateIds.get(address) && view.listed.get(at)?.lastMachine === lastMachine;
  return lastMachine !== config.machine && ![...view.duplicateIds].some(isOther);
}

/** Updates the `machine id` problem, which names one address for each recently seen server with a duplicate ID. */
function reportDuplicateIds({ config, gossip: { view }, membership, problems, now }: NodeState): void {
  const [own = config.hostname] = [...membership.ownAddresses].toSorted(compareText);
  const byMachine = new Map<MachineId | null, Map<string, string>>();
  for (const [address, server] of view.duplicateIds) {
    const { lastMachine = null, lastSeenAt = null } = view.listed.get(address) ?? {};
    if (lastSeenAt === null || now.mono - lastSeenAt >= config.limits.recordExpiryMs) continue;
    const first = lastMachine === config.machine ? [["", `this server (${own})`] as const] : [];
    const servers = byMachine.get(lastMachine) ?? new Map<string, string>(first);
    if (!servers.has(server)) servers.set(server, address);
    byMachine.set(lastMachine, servers);
  }
  const groups = Array.from(byMachine.values(), (servers) =>
    [...servers.values()].slice(0, NAMED_SERVERS_MAX),
  ).filter(({ length }) => length > 1);
  setProblem(
    { problems },
    "machine id",
    groups.length === 0 ? null : problemOf("machine_id_shared", { groups }),
  );
}
