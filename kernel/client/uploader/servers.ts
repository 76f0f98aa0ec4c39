/** The servers of an upload by name: each has the same address and host name in all reports of a run. */
import type { Address, MachineId } from "../../ids.ts";
import type { Missing, ServerName } from "../../report.ts";
import { hostnameIn } from "../server-page.ts";
import type { Surveyed } from "../survey.ts";
import { plainName } from "../told-name.ts";
import { copiesOf, seenAt } from "./surveys.ts";
import type { Transfer } from "./state.ts";

export function nameOf(transfer: Transfer, machine: MachineId): ServerName {
  const { cluster, discovered, machineAt, done } = transfer;
  const seen = cluster.surveys.seen.get(transfer.job.path)?.byMachine.get(machine);
  const told = discovered.get(machine);
  const led = told === undefined ? null : cluster.candidates.get(told)?.[0];
  const connected = [...machineAt].find(([, each]) => each === machine)?.[0];
  const address = cluster.addressOf.get(machine) ?? connected ?? led ?? seen?.address ?? null;
  if (address !== null) cluster.addressOf.set(machine, address);
  // Without an address there is only the name by which others know it.
  const named = address === null && told !== undefined ? plainName(told) : null;
  return { machine, address, hostname: seen?.hostname ?? hostnameIn(done.get(machine) ?? null) ?? named };
}

/** Those that have reported the image, or say themselves that they hold it. */
export function holdersOf(transfer: Transfer): readonly ServerName[] {
  const copies = copiesOf(transfer);
  const single = [...transfer.done.keys()].filter((id) => !copies.some(({ machine }) => machine === id));
  const holding = copies.filter((each) => hasIt(transfer, each.machine as MachineId, each));
  return [
    ...single.map((machine) => nameOf(transfer, machine)),
    ...holding.map(({ machine, address, hostname }) => ({ machine, address, hostname })),
  ];
}

/** Servers that lack the image, as far as is known, and why. */
export function missingOf(transfer: Transfer): readonly Missing[] {
  const { cluster, job, discovered, accepted, rejected, aborted, machineAt } = transfer;
  const out = new Map<string, Missing>();
  const add = (name: ServerName, seen: Surveyed | null, refusal: string | null): void => {
    const { problems = [], silence = null, isCopy = false } = seen ?? {};
    const key = (isCopy ? null : name.machine) ?? name.address ?? name.hostname ?? "";
    const unread = seen?.answered === true ? {} : ({ isUnread: true } as const);
    if (!out.has(key)) out.set(key, { ...name, refusal, problems, silence, ...unread });
  };
  const byMachine = cluster.surveys.seen.get(job.path)?.byMachine;
  for (const machine of discovered.keys()) {
    if (byMachine?.get(machine)?.isCopy === true || hasIt(transfer, machine)) continue;
    const name = nameOf(transfer, machine);
    const refused = name.address === null ? undefined : rejected.get(name.address);
    if (refused?.reason === "no_config") continue;
    add(name, byMachine?.get(machine) ?? null, aborted.get(machine) ?? refused?.reason ?? null);
  }
  for (const address of [...accepted, ...rejected.keys()]) {
    const refusal = rejected.get(address)?.reason ?? null;
    if (refusal === "no_config" || transfer.doneAt.has(address) || transfer.confirmed.has(address)) continue;
    const seen = seenAt(transfer, address);
    const machine = machineAt.get(address) ?? machineBehind(transfer, address) ?? seen?.machine ?? null;
    if (machine !== null && hasIt(transfer, machine as MachineId, seen)) continue;
    add({ machine, address, hostname: seen?.hostname ?? null }, seen, refusal);
  }
  for (const seen of cluster.surveys.seen.get(job.path)?.machines ?? []) {
    const { machine, address, hostname, addresses } = seen;
    const isMet = addresses.some(
      (each) => accepted.has(each) || rejected.has(each) || transfer.confirmed.has(each),
    );
    if (isMet || (machine !== null && hasIt(transfer, machine as MachineId, seen))) continue;
    add({ machine, address, hostname }, seen, null);
  }
  return [...out.values()];
}

/** @param seen  the server, where its machine id does not tell it from another one */
function hasIt(transfer: Transfer, machine: MachineId, seen: Surveyed | null = null): boolean {
  const { done, doneAt, cluster, job, confirmed, questions } = transfer;
  const isCopy = seen?.isCopy === true;
  // Where servers are asked themselves, a receipt with that id is not enough.
  if (done.has(machine) && (!isCopy || questions.size === 0)) return true;
  const { addresses = [] } = isCopy
    ? seen
    : (cluster.surveys.seen.get(job.path)?.byMachine.get(machine) ?? {});
  return addresses.some((address) => confirmed.has(address) || (isCopy && doneAt.has(address)));
}

/** The machine that others know by a name that leads to this address. */
function machineBehind({ discovered, cluster }: Transfer, address: Address): MachineId | null {
  for (const [machine, name] of discovered)
    if (cluster.candidates.get(name)?.includes(address) === true) return machine;
  return null;
}
