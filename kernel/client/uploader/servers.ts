/**
 * Lists the servers that have or are missing an upload, for reports. Each server keeps the same address and host name
 * in all reports of one command.
 */
import type { MachineId } from "../../ids.ts";
import type { Missing, ServerName } from "../../report.ts";
import type { Surveyed } from "../survey.ts";
import { addressesOf, identifiedAt, machineAtAddress, nameOf } from "./addresses.ts";
import { copiesOf, seenAt } from "./surveys.ts";
import type { Transfer } from "./state.ts";

/** Counts the servers that accepted the upload. A server that accepted it at two addresses counts once. */
export function countAccepting(transfer: Transfer): number {
  const servers = new Set<string>();
  for (const address of transfer.accepted) {
    const seen = seenAt(transfer, address);
    const machine = seen?.isCopy === true ? null : (identifiedAt(transfer, address) ?? seen?.machine);
    servers.add(machine ?? seen?.address ?? address);
  }
  return servers.size;
}

/** Returns the servers that have the image, according to their receipts or confirmations. */
export function holdersOf(transfer: Transfer): readonly ServerName[] {
  const copies = copiesOf(transfer);
  const single = [...transfer.receipts.keys()].filter((id) => !copies.some(({ machine }) => machine === id));
  const holding = copies.filter((each) => hasIt(transfer, each.machine as MachineId, each));
  return [
    ...single.map((machine) => nameOf(transfer, machine)),
    ...holding.map(({ machine, address, hostname }) => ({ machine, address, hostname })),
  ];
}

/**
 * Returns a server's problems. The detail of an abort replaces its `download PATH` problem, being newer than the last
 * survey.
 */
function problemsOf(
  { job, rejected }: Transfer,
  { address }: ServerName,
  seen: Surveyed | null,
): Missing["problems"] {
  const surveyed = seen?.problems ?? [];
  const what = address === null ? undefined : rejected.get(address)?.detail;
  const about = `download ${job.path}`;
  return what === undefined
    ? surveyed
    : [{ about, what }, ...surveyed.filter((each) => each.about !== about)];
}

/** Returns the servers that are not known to have the image, with the reason for each. */
export function missingOf(transfer: Transfer): readonly Missing[] {
  const { cluster, job, discovered, accepted, rejected, aborted } = transfer;
  const missing: Missing[] = [];
  // Deduplicate, because the loops below can find one server by its machine ID and by each of its addresses.
  const listed = new Set<string>();
  const add = (name: ServerName, seen: Surveyed | null, refusal: string | null): void => {
    const { silence = null, isCopy = false, addresses = [] } = seen ?? {};
    const problems = problemsOf(transfer, name, seen);
    const machine = isCopy ? null : name.machine;
    const keys = [machine ?? [], name.address ?? [], addresses].flat();
    const isListed = keys.some((key) => listed.has(key));
    for (const key of keys) listed.add(key);
    const unread = seen?.answered === true ? {} : ({ isUnread: true } as const);
    if (!isListed) missing.push({ ...name, refusal, problems, silence, ...unread });
  };
  const byMachine = cluster.surveys.seen.get(job.path)?.byMachine;
  for (const machine of discovered.keys()) {
    if (byMachine?.get(machine)?.isCopy === true || hasIt(transfer, machine)) continue;
    const name = nameOf(transfer, machine);
    const refused = name.address === null ? undefined : rejected.get(name.address);
    if (refused?.reason === "no_config") continue;
    // Fall back on the address: a survey cannot learn the ID of a server that is down and that its peers have
    // forgotten.
    const seen = byMachine?.get(machine) ?? (name.address === null ? null : seenAt(transfer, name.address));
    add(name, seen, aborted.get(machine) ?? refused?.reason ?? null);
    for (const address of addressesOf(transfer, machine)) if (!rejected.has(address)) listed.add(address);
  }
  for (const address of [...accepted, ...rejected.keys()]) {
    const refusal = rejected.get(address)?.reason ?? null;
    if (refusal === "no_config" || transfer.doneAt.has(address) || transfer.confirmed.has(address)) continue;
    const seen = seenAt(transfer, address);
    const machine = machineAtAddress(transfer, address) ?? seen?.machine ?? null;
    if (machine !== null && hasIt(transfer, machine as MachineId, seen)) continue;
    add({ machine, address, hostname: seen?.hostname ?? null }, seen, refusal);
  }
  for (const seen of cluster.surveys.seen.get(job.path)?.machines ?? []) {
    const { address, hostname, addresses } = seen;
    const machine = seen.machine ?? machineAtAddress(transfer, address);
    const isMet = addresses.some(
      (each) => accepted.has(each) || rejected.has(each) || transfer.confirmed.has(each),
    );
    if (isMet || (machine !== null && hasIt(transfer, machine as MachineId, seen))) continue;
    add({ machine, address, hostname }, seen, null);
  }
  return missing;
}

/**
 * Returns true if the machine has the image.
 *
 * @param seen the survey result that identifies the server if its machine ID is duplicated
 */
function hasIt(transfer: Transfer, machine: MachineId, seen: Surveyed | null = null): boolean {
  const { receipts: done, doneAt, cluster, job, confirmed, confirmPolls: questions } = transfer;
  const isCopy = seen?.isCopy === true;
  // With `--confirm`, a receipt for a duplicate machine ID is not enough, because the other server may have sent it.
  if (done.has(machine) && (!isCopy || questions.size === 0)) return true;
  const { addresses = [] } = isCopy
    ? seen
    : (cluster.surveys.seen.get(job.path)?.byMachine.get(machine) ?? {});
  return addresses.some((address) => confirmed.has(address) || (isCopy && doneAt.has(address)));
}
