/**
 * Maps machine IDs to addresses and back. There are three sources, in this order of precedence:
 *
 * 1. The connection on which a server identified itself, which may be a tunnel.
 * 2. Its name from `peers.txt`, as this client resolves it, unless other servers share that name.
 * 3. The address at which its peers list it.
 */
import { type Address, hostOf, type MachineId } from "../../../core/model/ids.ts";
import type { ServerName } from "../../../boundary/upload-events.ts";
import { isIpAndPort, withoutLocalAddresses } from "../../local-addresses.ts";
import { asHostname } from "../../../boundary/status/server-status.ts";
import { unqualifiedPeerName, type ReportedPeerName } from "../../peer-names.ts";
import type { HostDetails } from "../../../core/wire/messages/message-types.ts";
import type { AddressBook } from "./cluster-view.ts";
import type { UploadCluster, UploaderState, UploadTransfer } from "../state.ts";
import type { SurveyedServer } from "../../survey/survey.ts";
import { addressesWhere, isContactedAt, serverAt } from "../server-records.ts";

/** The size of the largest supported cluster. */
export const CLUSTER_SERVERS_MAX = 10_000;

export function createAddressBook(): AddressBook {
  return {
    machineAt: new Map(),
    listenPort: new Map(),
    listedAt: new Map(),
    shownAt: new Map(),
    hostnames: new Map(),
  };
}

export function recordHostDetails(cluster: UploadCluster, dialled: Address, details: HostDetails): void {
  cluster.book.machineAt.set(dialled, details.machine);
  cluster.book.listenPort.set(dialled, details.port);
  for (const [machine, address] of details.addresses) recordListedAddress(cluster, machine, address);
}

/**
 * Records the address at which peers list a machine. `text` is untrusted, and is validated because we may connect to
 * it.
 */
export function recordListedAddress(
  { book, initial }: UploadCluster,
  machine: MachineId,
  text: string,
): void {
  const [address] = isIpAndPort(text) ? withoutLocalAddresses([text as Address], initial) : [];
  if (address === undefined) return;
  if (book.listedAt.size < CLUSTER_SERVERS_MAX || book.listedAt.has(machine))
    book.listedAt.set(machine, address);
}

/** Returns true if the machine's name also resolves to other servers, as the name of a Kubernetes service does. */
export function isSharedName(transfer: UploadTransfer, machine: MachineId, name: ReportedPeerName): boolean {
  const resolved = transfer.cluster.candidates.get(name) ?? [];
  if (resolved.length === 0) return false;
  if ((transfer.nameUses.get(name) ?? 0) > 1) return true;
  return (
    resolved.length > 1 &&
    resolved.some((each) => (machineIdentifiedAt(transfer, each) ?? machine) !== machine)
  );
}

/**
 * Returns a machine's addresses from DNS or from peer lists, avoiding names that are known to lead to other servers.
 */
export function addressesOfMachine(transfer: UploadTransfer, machine: MachineId): readonly Address[] {
  const { cluster, discovered } = transfer;
  const name = discovered.get(machine);
  if (name !== undefined && !isSharedName(transfer, machine, name)) {
    const resolved = cluster.candidates.get(name) ?? [];
    if (resolved.some((address) => !hasWrongPort(transfer, machine, address))) return resolved;
  }
  const listed = listedAddressOf(transfer, machine);
  return listed === null ? [] : [listed];
}

/** Returns the address and host name under which reports show a machine. */
export function serverNameOf(transfer: UploadTransfer, machine: MachineId): ServerName {
  const { cluster, discovered, receipts } = transfer;
  const surveyedServer = transfer.surveyed.byMachine.get(machine);
  const peerName = discovered.get(machine);
  const address = displayAddressOf(transfer, machine);
  const listedAs = peerName === undefined ? null : unqualifiedPeerName(peerName);
  if (surveyedServer?.answered === true && surveyedServer.hostname !== null)
    cluster.book.hostnames.set(machine, surveyedServer.hostname);
  const hostname =
    cluster.book.hostnames.get(machine) ??
    surveyedServer?.hostname ??
    asHostname(receipts.get(machine) ?? null);
  return { machine, address, hostname: hostname ?? (address === null ? listedAs : null) };
}

/** Returns the address to show for a machine, or null if no address is known to belong to it. */
function displayAddressOf(transfer: UploadTransfer, machine: MachineId): Address | null {
  const { book, candidates } = transfer.cluster;
  const shown = book.shownAt.get(machine);
  if (shown !== undefined && !hasWrongPort(transfer, machine, shown)) return shown;
  const connected = identifiedAddressesOf(transfer, machine)[0];
  // Do not show one address for two machines: a load balancer leads to a different server on each connection.
  const isTaken = connected !== undefined && [...book.shownAt.values()].includes(connected);
  const address = connected === undefined || isTaken ? namedAddressOf(transfer, machine) : connected;
  const name = transfer.discovered.get(machine);
  const isResolving = name !== undefined && candidates.get(name) === null;
  if (address !== null && (address === connected || !isResolving)) book.shownAt.set(machine, address);
  return address;
}

/**
 * Detects a wrongly guessed port. Older servers do not report theirs, so we assume the dialled one, which may be a
 * tunnel's.
 */
function hasWrongPort(transfer: UploadTransfer, machine: MachineId, address: Address): boolean {
  const listed = listedAddressOf(transfer, machine);
  if (listed === null || listed === address || portOf(listed) === portOf(address)) return false;
  return machineIdentifiedAt(transfer, address) === null && !isContactedAt(transfer, address);
}

export function portOf(address: Address): string {
  return address.slice(hostOf(address).length + 1);
}

function namedAddressOf(transfer: UploadTransfer, machine: MachineId): Address | null {
  const own = addressesOfMachine(transfer, machine);
  const listed = listedAddressOf(transfer, machine);
  if (listed !== null && own.includes(listed)) return listed;
  // If the host name resolves to several addresses of the same IP family, some may belong to other servers. Use the
  // address from the peer lists instead.
  const ipv6 = own.filter((address) => address.startsWith("[")).length;
  return ipv6 > 1 || own.length - ipv6 > 1 ? listed : (own[0] ?? null);
}

function listedAddressOf({ cluster, surveyed }: UploadTransfer, machine: MachineId): Address | null {
  return cluster.book.listedAt.get(machine) ?? surveyed.byMachine.get(machine)?.address ?? null;
}

/** Returns the machine that has identified itself on a connection to this address, if any. */
export function machineIdentifiedAt(transfer: UploadTransfer, address: Address): MachineId | null {
  return serverAt(transfer, address).machine ?? transfer.cluster.book.machineAt.get(address) ?? null;
}

/** Returns the addresses at which a machine has identified itself. */
export function identifiedAddressesOf(transfer: UploadTransfer, machine: MachineId): readonly Address[] {
  const addresses = addressesWhere(transfer, (server) => server.machine === machine);
  for (const [address, each] of transfer.cluster.book.machineAt)
    if (each === machine) addresses.push(address);
  return addresses;
}

export function surveyedServerAt({ surveyed }: UploadTransfer, address: Address): SurveyedServer | null {
  return surveyed.machines.find(({ addresses }) => addresses.includes(address)) ?? null;
}

/** Returns the servers with a duplicate machine ID. A message that carries such an ID could refer to any of them. */
export function duplicateIdServersOf({ surveyed }: UploadTransfer): readonly SurveyedServer[] {
  return surveyed.machines.filter(({ isCopy }) => isCopy);
}

/** Returns the machine at an address, based on connections, DNS or peer lists. */
export function machineAtAddress(transfer: UploadTransfer, address: Address): MachineId | null {
  const identified = machineIdentifiedAt(transfer, address);
  if (identified !== null) return identified;
  for (const machine of transfer.discovered.keys())
    if (addressesOfMachine(transfer, machine).includes(address)) return machine;
  return null;
}

/** Returns true if a connection to this address has failed, and none has opened since. */
export function hasDialFailed({ links }: UploaderState, address: Address): boolean {
  return links.failures.has(address);
}
