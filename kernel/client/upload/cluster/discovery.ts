/**
 * Server discovery for the uploader: tracks the servers that peers report, and resolves their names and those of the
 * entry points.
 */
import type { Address, MachineId } from "../../../core/model/ids.ts";
import { isIpAndPort, withoutLocalAddresses } from "../../local-addresses.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { resolvePeerName, qualifyPeerName, type ReportedPeerName } from "../../peer-names.ts";
import type { HostDetails, Hosts } from "../../../core/wire/messages/message-types.ts";
import { isSharedName, recordHostDetails, CLUSTER_SERVERS_MAX } from "./addresses.ts";
import { recordListAddress, recordPeerListEntry } from "./track-peer-lists.ts";
import type { UploadCluster, UploadTransfer, UploaderState, OperationOf } from "../state.ts";
import { emitReport } from "../effects.ts";

/** Maximum number of reported peer names that are kept as candidates to receive the upload. */
const CANDIDATES_MAX = 256;
/** Maximum number of concurrent DNS lookups. */
const LOOKUPS_IN_FLIGHT_MAX = 64;

/** Records the peers that a server reports as configured for the path, and queues their names for resolution. */
export function discoverHosts(
  transfer: UploadTransfer,
  sender: Address,
  hosts: Hosts,
  details?: HostDetails,
): void {
  const { cluster } = transfer;
  if (details !== undefined) recordHostDetails(cluster, sender, details);
  recordListAddress(cluster.membership, details?.machine ?? sender, sender);
  for (const [machine, text] of hosts) {
    const name = qualifiedName(cluster, sender, text);
    if (!discoverServer(transfer, machine, name)) return;
    setServerName(transfer, machine, name);
    const address = cluster.book.listedAt.get(machine) ?? (isIpAndPort(name) ? name : null);
    recordPeerListEntry(cluster.membership, details?.machine ?? sender, { machine, address, name: text });
    addCandidate(cluster, name);
  }
}

export function addCandidate({ candidates }: UploadCluster, name: ReportedPeerName): void {
  if (!candidates.has(name) && candidates.size < CANDIDATES_MAX) candidates.set(name, null);
}

/**
 * Records a discovered machine under the given host name, even if that name does not resolve. Returns false if the
 * limit on tracked servers has been reached.
 */
export function discoverServer(
  transfer: UploadTransfer,
  machine: MachineId,
  name: ReportedPeerName,
): boolean {
  const { discovered } = transfer;
  if (discovered.has(machine)) return true;
  if (discovered.size >= CLUSTER_SERVERS_MAX) {
    transfer.hasTooManyServers = true;
    return false;
  }
  setServerName(transfer, machine, name);
  return true;
}

/**
 * Appends a port to a peer name that the server at `sender` has reported. Peers listen on the same port as that server.
 */
export function qualifiedName({ book }: UploadCluster, sender: Address, name: string): ReportedPeerName {
  return qualifyPeerName(sender, name, book.listenPort.get(sender));
}

/** Records the name of a machine, or removes the machine if `name` is null. */
export function setServerName(
  { discovered, nameUses }: UploadTransfer,
  machine: MachineId,
  name: ReportedPeerName | null,
): void {
  const before = discovered.get(machine);
  if (before !== undefined) {
    const uses = (nameUses.get(before) ?? 0) - 1;
    if (uses > 0) nameUses.set(before, uses);
    else nameUses.delete(before);
  }
  if (name === null) return void discovered.delete(machine);
  discovered.set(machine, name);
  nameUses.set(name, (nameUses.get(name) ?? 0) + 1);
}

/** Returns the names that resolve to several servers, as the name of a Kubernetes service does. */
export function sharedNames(transfer: UploadTransfer): ReadonlySet<ReportedPeerName> {
  const shared = new Set<ReportedPeerName>();
  for (const [machine, name] of transfer.discovered)
    if (isSharedName(transfer, machine, name)) shared.add(name);
  return shared;
}

/** Starts resolving an entry point that the user gave. */
export function resolveEntryPoint(state: UploaderState, cluster: UploadCluster, name: string): void {
  cluster.resolving += 1;
  const op = registerOperation(state, { kind: "resolve", cluster, name });
  state.effects.push({ kind: "resolve", op, name });
}

export function handleEntryPointResolved(
  state: UploaderState,
  { cluster, name }: OperationOf<"resolve">,
  addresses: readonly Address[],
): void {
  cluster.resolving -= 1;
  for (const address of addresses) cluster.initial.add(address);
  if (addresses.length === 0) {
    emitReport(state, {
      type: "unreachable",
      cluster: cluster.job.name,
      host: name,
      reason: "name does not resolve",
    });
  }
}

/** Starts resolving a reported peer name, unless that has been done already or too many lookups are in flight. */
export function resolveCandidate(state: UploaderState, cluster: UploadCluster, name: ReportedPeerName): void {
  if ((cluster.candidates.get(name) ?? null) !== null || cluster.resolvingNames.has(name)) return;
  if (cluster.resolvingNames.size >= LOOKUPS_IN_FLIGHT_MAX) return;
  cluster.candidates.set(name, null);
  cluster.resolvingNames.add(name);
  state.effects.push(resolvePeerName(registerOperation(state, { kind: "look_up", cluster, name }), name));
}

export function handleCandidateResolved(
  { cluster, name }: OperationOf<"look_up">,
  addresses: readonly Address[],
): void {
  cluster.resolvingNames.delete(name);
  const allowed = withoutLocalAddresses(addresses, cluster.initial);
  cluster.candidates.set(name, allowed);
  for (const address of allowed) cluster.named.add(address);
}
