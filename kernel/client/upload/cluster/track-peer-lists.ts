/**
 * Tracks the peer lists of a cluster while an upload waits, and decides when a server has left.
 *
 * A server that is down remains a member as long as any server lists it. It has left when all of these hold:
 *
 * - The latest survey found it in no peer list, and it did not respond at an entry point.
 * - Every server that listed it has since omitted it in two surveys, or is leaving too.
 * - At least one of those servers also reports listed peers that it has never seen, which older releases do not, or has
 *   replaced it with a new machine of the same name.
 *
 * A late or failed response therefore removes no server, and when lists disagree the longer one wins. An omission
 * counts only once the server has resolved its `peers.txt`. It must occur twice because a list is read from two pages,
 * and a peer can move between them.
 */
import { namesOfKind } from "../../../boundary/status/problem-catalog.ts";
import type { Address, MachineId, Now } from "../../../core/model/ids.ts";
import type { ServerStatus } from "../../../boundary/status/server-status.ts";
import type { SurveyTarget, SurveyState } from "../../survey/state.ts";
import { CLUSTER_SERVERS_MAX } from "./addresses.ts";
import type { ClusterMember, MemberKey, ClusterMembership } from "./cluster-view.ts";

export type MembershipUpdate = {
  /** The cluster members that, according to this survey, have left the cluster. */
  readonly left: readonly ClusterMember[];
  /**
   * True if this is the first survey in which a member was missing from a peer list. A second survey must confirm that
   * it has left.
   */
  readonly isUndecided: boolean;
};

const OMISSIONS_REQUIRED = 2;
/**
 * Maximum number of listing servers tracked per member. Further ones still count in each survey to which they respond.
 */
const LISTERS_MAX = 16;
/**
 * A server that has been up for this long reports a problem for every name in its peer list that it could not resolve.
 */
const RESOLVED_AFTER_MS = 15_000;

export function createClusterMembership(): ClusterMembership {
  return { members: new Map(), runs: new Map(), listAddresses: new Map() };
}

export function recordListAddress(
  { listAddresses }: ClusterMembership,
  lister: MemberKey,
  address: Address,
): void {
  if (listAddresses.size < CLUSTER_SERVERS_MAX) listAddresses.set(lister, address);
}

/** Records that `lister` has a server in its peer list. */
export function recordPeerListEntry(
  { members }: ClusterMembership,
  lister: MemberKey,
  listed: {
    readonly machine: MachineId | null;
    readonly address: string | null;
    readonly name: string | null;
  },
): void {
  const { machine, address, name } = listed;
  const key = machine ?? (address as Address | null);
  if (key === null || (!members.has(key) && members.size >= 2 * CLUSTER_SERVERS_MAX)) return;
  const member: ClusterMember = members.get(key) ?? {
    machine,
    addresses: new Set(),
    name,
    listers: new Map(),
    isRemoved: false,
    hasLeft: false,
  };
  members.set(key, member);
  member.name = name ?? member.name;
  if (address !== null && member.addresses.size < LISTERS_MAX) member.addresses.add(address);
  if (member.listers.size < LISTERS_MAX || member.listers.has(lister)) member.listers.set(lister, 0);
  member.isRemoved = false;
  member.hasLeft = false;
}

/** The peer list of one server in one survey. */
type SurveyedPeerList = {
  readonly server: SurveyTarget;
  readonly page: ServerStatus;
  /**
   * The addresses and names that the server lists but has no live peer for, and the machine IDs that are duplicated.
   */
  readonly others: ReadonlySet<string>;
  readonly isResolved: boolean;
};

/**
 * Updates the membership from a finished survey.
 *
 * @param machineAt returns the machine that identified itself at a dialled address, for listers known only by that
 *   address
 */
export function updateMembership(
  membership: ClusterMembership,
  survey: SurveyState,
  machineAt: (address: Address) => MachineId | null,
  now: Now,
): MembershipUpdate {
  const lists = [...survey.servers.values()].flatMap((server) => peerListOf(membership, server, now) ?? []);
  const listOf = new Map<MemberKey | null, SurveyedPeerList>();
  for (const list of lists)
    listOf.set(list.server.address, list).set(list.page.machine ?? list.server.address, list);
  // Remove the member entries that are keyed by address once a server has been seen at that address, because it is then
  // tracked by machine ID.
  for (const address of survey.sightings.keys()) membership.members.delete(address as Address);

  // Once no peer lists a server any more, use the peer list of the machine that has taken over its address.
  const present = presentIn(membership, survey);
  for (const [lister, address] of membership.listAddresses) {
    const list = listOf.get(address);
    if (list !== undefined && !list.server.isBalancer && !present.has(lister)) listOf.set(lister, list);
  }

  let isUndecided = false;
  for (const member of membership.members.values())
    for (const [lister, before] of member.listers) {
      const list = listOf.get(lister) ?? listOf.get(machineAt(lister as Address));
      if (list === undefined) continue;
      if (hasMember(list, member)) member.listers.set(lister, 0);
      else if (list.isResolved && before + 1 < OMISSIONS_REQUIRED) {
        member.listers.set(lister, before + 1);
        member.isRemoved ||= hasSuccessor(membership, survey, list, lister, member);
        isUndecided = true;
      } else if (list.isResolved) {
        member.listers.delete(lister);
        member.isRemoved ||= canProveRemoval(list.page, member);
      }
    }
  recordPeerLists(membership, survey, lists);
  return { left: markDepartures(membership, presentIn(membership, survey), machineAt), isUndecided };
}

/**
 * Returns true if an omission is reliable. Older releases report no silent peers, or no count to check `/peers/`
 * against.
 */
function canProveRemoval({ silent, knownPeers }: ServerStatus, { machine }: ClusterMember): boolean {
  return silent !== null && (machine === null || knownPeers !== null);
}

/** Returns true if a machine with the member's name has just joined a list, as after the member's reinstallation. */
function hasSuccessor(
  { members }: ClusterMembership,
  { sightings }: SurveyState,
  { server }: SurveyedPeerList,
  lister: MemberKey,
  member: ClusterMember,
): boolean {
  return [...sightings.values()].some(
    ({ machine, name }) =>
      name !== null &&
      name === member.name &&
      machine !== null &&
      server.peers.has(machine) &&
      members.get(machine)?.listers.has(lister) !== true,
  );
}

function peerListOf({ runs }: ClusterMembership, server: SurveyTarget, now: Now): SurveyedPeerList | null {
  const { page, address } = server;
  if (server.phase !== "done" || page === null) return null;
  if (server.peers.size + page.copies.length < (page.knownPeers ?? 0)) return null; // `/status/` and `/peers/` disagree
  const before = runs.get(address);
  const since = before?.run === page.run ? before.since : now.mono;
  if (runs.size < CLUSTER_SERVERS_MAX || before !== undefined) runs.set(address, { run: page.run, since });
  const unresolved = namesOfKind(page.problems, "peer ADDRESS");
  // An older server reports its peers without their addresses, so a member may be known only by name.
  const silent = (page.silent ?? []).flatMap(({ addr, name }) => [addr, silentName(name)]);
  const copies = page.copies.flatMap(({ addr, machine }) => [addr, machine ?? addr]);
  // In a closed cluster, most users cannot see which peer names a server failed to resolve, and such a hidden name
  // could belong to any member.
  const reportsUnresolved = page.isListResolved === null || unresolved.length > 0;
  const isStarted = (page.upMs ?? now.mono - since) >= RESOLVED_AFTER_MS;
  // An old server reports neither its uptime nor its process ID, so we cannot tell whether it has just restarted.
  // Assume that it has resolved its peer list.
  const isResolved = page.isListResolved === true || (reportsUnresolved && (isStarted || page.run === null));
  return { server, page, others: new Set([...silent, ...copies, ...unresolved]), isResolved };
}

function silentName(name: string): string {
  return `silent ${name}`;
}

function hasMember(
  { server, others }: SurveyedPeerList,
  { machine, addresses, name }: ClusterMember,
): boolean {
  if (machine !== null && (server.peers.has(machine) || others.has(machine))) return true;
  if (name !== null && addresses.size === 0 && others.has(silentName(name))) return true;
  return (name !== null && others.has(name)) || [...addresses].some((address) => others.has(address));
}

function recordPeerLists(
  membership: ClusterMembership,
  survey: SurveyState,
  lists: readonly SurveyedPeerList[],
): void {
  const sightings = new Map(
    [...survey.sightings].map(([address, { machine, name }]) => [machine, { address, name }]),
  );
  const machinesAt = new Map<string, MachineId>();
  for (const { machine, addresses } of membership.members.values())
    if (machine !== null) for (const address of addresses) machinesAt.set(address, machine);
  for (const { server, page } of lists) {
    const lister = page.machine ?? server.address;
    recordListAddress(membership, lister, server.address);
    for (const machine of server.peers)
      recordPeerListEntry(membership, lister, {
        machine,
        address: null,
        name: null,
        ...sightings.get(machine),
      });
    // Record silent peers by address, because a server that has restarted does not know the machine ID of a peer that
    // is down.
    for (const { addr: address, name } of page.silent ?? [])
      recordPeerListEntry(membership, lister, { machine: machinesAt.get(address) ?? null, address, name });
  }
}

/**
 * Returns the machines and addresses that responded to the survey or appear in any peer list, even an incomplete one.
 */
function presentIn(
  { members }: ClusterMembership,
  { servers, sightings, silent }: SurveyState,
): ReadonlySet<string> {
  const present = new Set<string>(silent.keys());
  for (const { machine } of sightings.values()) if (machine !== null) present.add(machine);
  for (const { page, address, hasResponded } of servers.values()) {
    if (hasResponded) present.add(page?.machine ?? address);
    // A server that has just started may respond at an address that its peers still report as silent.
    if (hasResponded && members.has(address)) present.add(address);
  }
  return present;
}

function markDepartures(
  { members }: ClusterMembership,
  present: ReadonlySet<string>,
  machineAt: (address: Address) => MachineId | null,
): readonly ClusterMember[] {
  const leaving = new Set<ClusterMember>();
  for (const [key, member] of members) {
    if (present.has(key) || [...member.addresses].some((address) => present.has(address)))
      member.hasLeft = false;
    else if (member.isRemoved) leaving.add(member);
  }
  const isLeaving = (lister: MemberKey): boolean => {
    const member = members.get(machineAt(lister as Address) ?? lister);
    return member !== undefined && leaving.has(member);
  };
  // A member has not left if any remaining server lists it. Repeat until the set stops changing, because servers that
  // are removed together still list each other.
  for (let size = -1; size !== leaving.size;) {
    size = leaving.size;
    for (const member of leaving) if (![...member.listers.keys()].every(isLeaving)) leaving.delete(member);
  }
  const left = [...leaving].filter(({ hasLeft }) => !hasLeft);
  for (const member of left) member.hasLeft = true;
  return left;
}
