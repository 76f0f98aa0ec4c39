/**
 * Applies the membership changes that `track-peer-lists.ts` detects to the running uploads, so that they wait for the same
 * servers as an upload that starts now. Departed servers are dropped, new ones are added, and a server that has moved
 * gets its new address.
 *
 * The receipt or rejection of a departed server stays on record, because no peer would forward the receipt again if the
 * server returned.
 */
import type { Address, MachineId } from "../../../core/model/ids.ts";
import type { ServerName } from "../../../boundary/upload-events.ts";
import type { SurveyedServer, SurveyState } from "../../survey/survey.ts";
import type { ReportedPeerName } from "../../peer-names.ts";
import {
  addressesOfMachine,
  machineIdentifiedAt,
  serverNameOf,
  portOf,
  recordListedAddress,
  identifiedAddressesOf,
} from "./addresses.ts";
import type { ClusterMember } from "./cluster-view.ts";
import { updateMembership } from "./track-peer-lists.ts";
import { discoverServer, setServerName } from "./discovery.ts";
import type { UploadCluster, UploadTransfer, UploaderState } from "../state.ts";
import { emitReport } from "../effects.ts";
import { acceptedAddresses, ensureServer } from "../server-records.ts";

function runningTransfersOf({ transfers }: UploaderState, cluster: UploadCluster): readonly UploadTransfer[] {
  return transfers.filter((each) => each.cluster === cluster && each.finished === null);
}

/**
 * Stops waiting for servers that have left the cluster. Returns true if another survey should follow immediately.
 *
 * Must be called while the transfers still hold the previous survey.
 */
export function dropDepartedServers(
  state: UploaderState,
  cluster: UploadCluster,
  survey: SurveyState,
): boolean {
  const transfers = runningTransfersOf(state, cluster);
  const machineAt = (address: Address): MachineId | null =>
    transfers.flatMap((transfer) => machineIdentifiedAt(transfer, address) ?? [])[0] ?? null;
  const { left, isUndecided } = updateMembership(cluster.membership, survey, machineAt, state.now);
  const reported = new Set<string | null>();
  for (const member of left) {
    const [server] = transfers.flatMap((transfer) => knownNameOf(transfer, member) ?? []);
    if (server === undefined || reported.has(server.address)) continue;
    reported.add(server.address);
    emitReport(state, { type: "membership", cluster: cluster.job.name, change: "left", server });
  }
  // After every survey, remove the servers that have left the cluster from the uploads again, because a delayed receipt
  // may have added one back.
  for (const member of cluster.membership.members.values())
    if (member.hasLeft) for (const transfer of transfers) dropMember(state, transfer, member, survey);
  updateMovedAddresses(state, cluster, survey);
  return isUndecided;
}

/** Returns a member's name for reports, or null if the upload was not waiting for it. */
function knownNameOf(transfer: UploadTransfer, { machine, addresses }: ClusterMember): ServerName | null {
  if (machine !== null && transfer.discovered.has(machine)) return serverNameOf(transfer, machine);
  const row = transfer.surveyed.machines.find(({ address }) => addresses.has(address));
  return row === undefined ? null : { machine: row.machine, address: row.address, hostname: row.hostname };
}

function dropMember(
  state: UploaderState,
  transfer: UploadTransfer,
  member: ClusterMember,
  survey: SurveyState,
): void {
  const { machine } = member;
  const { cluster } = transfer;
  const connected = machine === null ? [] : identifiedAddressesOf(transfer, machine);
  const named =
    machine !== null && transfer.discovered.has(machine) ? addressesOfMachine(transfer, machine) : [];
  // Forget the departed server's addresses, except for those still in use: another server may have taken one over, or
  // may share it behind a load balancer.
  const vacated = [...member.addresses, ...named, ...connected].filter((each) => !isInUse(survey, each));
  for (const address of vacated) member.addresses.add(address);
  const obsolete = new Set([...vacated, ...connected] as Address[]);
  for (const address of obsolete) {
    const server = ensureServer(transfer, address);
    server.isAccepted = server.isDone = server.isConfirmed = server.isUnreadable = false;
    server.machine = null;
  }
  for (const conn of transfer.conns.keys()) {
    const address = state.links.conns.get(conn)?.address;
    if (address !== undefined && obsolete.has(address)) state.effects.push({ kind: "close", conn });
  }
  forgetAddresses(cluster, vacated);
  if (machine !== null) setServerName(transfer, machine, null);
}

function isInUse({ reportedAddresses, servers }: SurveyState, address: string): boolean {
  return reportedAddresses.has(address) || servers.get(address as Address)?.hasResponded === true;
}

function forgetAddresses({ candidates }: UploadCluster, addresses: readonly string[]): void {
  for (const [name, resolved] of candidates)
    if (resolved?.some((address) => addresses.includes(address)) === true)
      candidates.set(
        name,
        resolved.filter((address) => !addresses.includes(address)),
      );
}

/**
 * Updates the addresses of machines that have moved. A rescheduled container keeps its machine ID but gets a new
 * address.
 */
function updateMovedAddresses(state: UploaderState, cluster: UploadCluster, survey: SurveyState): void {
  const { book } = cluster;
  for (const [address, { machine }] of survey.sightings) {
    if (machine === null) continue;
    const before = book.listedAt.get(machine);
    if (before !== undefined && isInUse(survey, before)) continue;
    recordListedAddress(cluster, machine, address);
    if (before === undefined) continue;
    // Keep the server's previous address if we still have an open connection to it, because a server can have several
    // addresses.
    if ([...state.links.conns.values()].some((conn) => conn.open && conn.address === before)) continue;
    forgetAddresses(cluster, [before]);
    if (book.shownAt.get(machine) === before) book.shownAt.delete(machine);
    if (book.machineAt.get(before) === machine) book.machineAt.delete(before);
    for (const transfer of runningTransfersOf(state, cluster)) {
      const server = ensureServer(transfer, before);
      if (server.isDone) continue;
      server.isAccepted = false;
      server.machine = null;
    }
  }
}

/**
 * Corrects the results of a survey using the tracked membership. Removes entry points that have left. Keeps a member,
 * as unreachable, if the survey missed it only because the servers that list it did not respond.
 */
export function currentMembers(
  { membership: { members } }: UploadCluster,
  survey: SurveyState,
  found: readonly SurveyedServer[],
  previous: readonly SurveyedServer[],
): readonly SurveyedServer[] {
  const vacated = new Set(
    [...members.values()].flatMap(({ hasLeft, addresses }) => (hasLeft ? [...addresses] : [])),
  );
  const hasLeft = ({ answered, address }: SurveyedServer): boolean =>
    !answered && vacated.has(address) && !survey.reportedAddresses.has(address);
  const machines = new Set(found.map(({ machine }) => machine));
  const remaining = new Set(
    [...members].flatMap(([key, { hasLeft: isGone, addresses }]) => (isGone ? [] : [key, ...addresses])),
  );
  const isMissed = ({ machine, address, addresses }: SurveyedServer): boolean =>
    remaining.has(machine ?? address) &&
    (machine === null || !machines.has(machine)) &&
    !addresses.some((each) => survey.servers.has(each));
  const missed = previous.filter(isMissed).map((row) => ({ ...row, answered: false, problems: [] }));
  return [...found.filter((row) => !hasLeft(row)), ...missed];
}

/**
 * Adds the peers that an accepting server has seen since it responded to the upload. Only its own peers count, because
 * it forwards their receipts. As in that response, a peer on a different port is included only while it is reachable.
 */
export function addJoinedServers(state: UploaderState, cluster: UploadCluster, survey: SurveyState): void {
  const joined = new Map<MachineId, ServerName>();
  for (const transfer of runningTransfersOf(state, cluster)) {
    for (const sender of acceptedAddresses(transfer)) {
      const port = String(cluster.book.listenPort.get(sender) ?? portOf(sender));
      const server =
        survey.servers.get(sender) ??
        survey.byMachine.get(machineIdentifiedAt(transfer, sender) as MachineId);
      for (const machine of server?.peers ?? []) {
        const row = transfer.surveyed.byMachine.get(machine);
        if (transfer.discovered.has(machine) || row?.isConfigured !== true) continue;
        if (!row.answered && portOf(row.address) !== port) continue;
        if (!discoverServerAt(transfer, machine, row.address)) break;
        // Servers found by the first survey were already members, so do not report them as having joined.
        if (cluster.surveys.completedCount > 1) joined.set(machine, serverNameOf(transfer, machine));
      }
    }
  }
  for (const server of joined.values())
    emitReport(state, { type: "membership", cluster: cluster.job.name, change: "joined", server });
}

/**
 * Returns true if a canary release is waiting for a server that has left, and so can never finish: servers do not skip
 * canaries. They refer to a canary by its machine ID once it is no longer their peer.
 */
export function isHeldForDepartedCanary({ signed, servers, cluster }: UploadTransfer): boolean {
  if (signed?.canary === undefined) return false;
  const hasLeft = (name: string): boolean =>
    cluster.membership.members.get(name as MachineId)?.hasLeft === true;
  return [...servers.values()].some(
    ({ isAccepted, isDone, downloadPoll }) =>
      isAccepted && !isDone && downloadPoll?.download?.waitsFor?.some(hasLeft) === true,
  );
}

/** Adds a discovered server, using its address as its name. Returns false if there are too many servers. */
export function discoverServerAt(transfer: UploadTransfer, machine: MachineId, address: Address): boolean {
  const name = address as string as ReportedPeerName;
  if (!discoverServer(transfer, machine, name)) return false;
  transfer.cluster.candidates.set(name, [address]);
  transfer.cluster.named.add(address);
  return true;
}
