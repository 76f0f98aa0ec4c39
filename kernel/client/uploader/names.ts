/**
 * Server discovery for the uploader: tracks the servers that peers report, and resolves their names and those of the
 * entry points.
 */
import type { Effect } from "../../effect.ts";
import type { Address, MachineId } from "../../ids.ts";
import { isIpAndPort, withoutNear } from "../near.ts";
import { operation } from "../../operations.ts";
import { resolveTold, toldBy, type ToldName } from "../told-name.ts";
import type { HostDetails, Hosts } from "../../wire/message.ts";
import { isSharedName, recordDetails, SERVERS_MAX } from "./addresses.ts";
import { recordListing } from "./membership.ts";
import { type Cluster, report, type Transfer, type UploaderState, type Waiting } from "./state.ts";

/** Maximum number of reported peer names that are kept as candidates to receive the upload. */
const CANDIDATES_MAX = 256;
/** Maximum number of concurrent DNS lookups. */
const LOOKING_MAX = 64;

/** Records the peers that a server reports as configured for the path, and queues their names for resolution. */
export function discoverHosts(
  transfer: Transfer,
  teller: Address,
  hosts: Hosts,
  details?: HostDetails,
): void {
  const { cluster } = transfer;
  if (details !== undefined) recordDetails(cluster, teller, details);
  for (const [machine, text] of hosts) {
    const name = qualifiedName(cluster, teller, text);
    if (!discover(transfer, machine, name)) return;
    setName(transfer, machine, name);
    const address = cluster.book.listedAt.get(machine) ?? addressOfName(name);
    recordListing(cluster.membership, details?.machine ?? teller, { machine, address, name: text });
    if (!cluster.candidates.has(name) && cluster.candidates.size < CANDIDATES_MAX)
      cluster.candidates.set(name, null);
  }
}

/** Adds a machine under the given name, which need not resolve. Returns false if there are too many servers. */
export function discover(transfer: Transfer, machine: MachineId, name: ToldName): boolean {
  const { discovered } = transfer;
  if (discovered.has(machine)) return true;
  if (discovered.size >= SERVERS_MAX) {
    transfer.hasTooManyServers = true;
    return false;
  }
  setName(transfer, machine, name);
  return true;
}

/** Returns the name itself if it is an IP address and port, and null otherwise. */
function addressOfName(name: ToldName): string | null {
  return isIpAndPort(name) ? name : null;
}

/** Adds the port to a name that the server at `sender` has reported. */
export function qualifiedName({ book }: Cluster, sender: Address, name: string): ToldName {
  return toldBy(sender, name, book.listenPort.get(sender));
}

/** Records the name of a machine, or removes the machine if `name` is null. */
export function setName({ discovered, nameUses }: Transfer, machine: MachineId, name: ToldName | null): void {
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
export function sharedNames(transfer: Transfer): ReadonlySet<ToldName> {
  const shared = new Set<ToldName>();
  for (const [machine, name] of transfer.discovered)
    if (isSharedName(transfer, machine, name)) shared.add(name);
  return shared;
}

/** Starts resolving an entry point that the user gave. */
export function resolve(state: UploaderState, cluster: Cluster, name: string, out: Effect[]): void {
  cluster.resolving += 1;
  out.push({ kind: "resolve", op: operation(state, { kind: "resolve", cluster, name }), name });
}

export function resolved(
  { cluster, name }: Extract<Waiting, { kind: "resolve" }>,
  addresses: readonly Address[],
  out: Effect[],
): void {
  cluster.resolving -= 1;
  for (const address of addresses) cluster.initial.add(address);
  if (addresses.length === 0) {
    report(out, {
      type: "unreachable",
      cluster: cluster.job.name,
      host: name,
      reason: "name does not resolve",
    });
  }
}

/** Starts resolving a reported peer name, unless that has been done already or too many lookups are in flight. */
export function lookUp(state: UploaderState, cluster: Cluster, name: ToldName, out: Effect[]): void {
  if ((cluster.candidates.get(name) ?? null) !== null || cluster.resolvingNames.has(name)) return;
  if (cluster.resolvingNames.size >= LOOKING_MAX) return;
  cluster.candidates.set(name, null);
  cluster.resolvingNames.add(name);
  out.push(resolveTold(operation(state, { kind: "look_up", cluster, name }), name));
}

export function lookedUp(
  { cluster, name }: Extract<Waiting, { kind: "look_up" }>,
  addresses: readonly Address[],
): void {
  cluster.resolvingNames.delete(name);
  const named = withoutNear(addresses, cluster.initial);
  cluster.candidates.set(name, named);
  for (const address of named) cluster.named.add(address);
}
