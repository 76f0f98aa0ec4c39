/**
 * Lists the servers that have or are missing an upload, for reports. Each server keeps the same address and host name
 * in all reports of one command.
 */
import type { MachineId, Address } from "../../../core/model/ids.ts";
import type { OutstandingServer, ServerName } from "../../../boundary/upload-events.ts";
import { unqualifiedPeerName } from "../../peer-names.ts";
import { type SurveyedServer, unlistedEntryPointsOf } from "../../survey/survey.ts";
import {
  addressesOfMachine,
  machineIdentifiedAt,
  machineAtAddress,
  serverNameOf,
  duplicateIdServersOf,
  surveyedServerAt,
} from "./addresses.ts";
import { confirmerOf } from "../progress/confirmer.ts";
import type { UploadTransfer } from "../state.ts";
import {
  acceptedAddresses,
  addressesWhere,
  isContactedAt,
  isRejectedAt,
  serverAt,
} from "../server-records.ts";

/** Counts the servers that accepted the upload. A server that accepted it at two addresses counts once. */
export function countAcceptingServers(transfer: UploadTransfer): number {
  const servers = new Set<string>();
  for (const address of acceptedAddresses(transfer)) {
    const surveyedServer = surveyedServerAt(transfer, address);
    const machine =
      surveyedServer?.isCopy === true
        ? null
        : (machineIdentifiedAt(transfer, address) ?? surveyedServer?.machine);
    servers.add(machine ?? surveyedServer?.address ?? address);
  }
  return servers.size;
}

/**
 * Returns the servers that have the image, according to their receipts or confirmations. A confirmation can end the
 * upload before the receipt arrives, which is usual for an image that the servers already had.
 */
export function serversWithImage(transfer: UploadTransfer): readonly ServerName[] {
  const { receipts, confirmedMachines } = transfer;
  const duplicates = duplicateIdServersOf(transfer);
  // Older servers do not identify themselves in a confirmation, so the survey supplies their machine IDs.
  const confirmedByAddress = transfer.surveyed.machines.flatMap(({ machine, addresses }) =>
    machine !== null && confirmerOf(transfer, machine, addresses) !== null ? (machine as MachineId) : [],
  );
  const single = [
    ...new Set([...receipts.keys(), ...confirmedMachines.keys(), ...confirmedByAddress]),
  ].filter((id) => !duplicates.some(({ machine }) => machine === id));
  const holding = duplicates.filter((each) => hasImage(transfer, each.machine as MachineId, each));
  return [
    ...single.map((machine) => serverNameOf(transfer, machine)),
    ...holding.map(({ machine, address, hostname }) => ({ machine, address, hostname })),
  ];
}

/**
 * Returns a server's problems. The problem of an abort replaces its `download PATH` problem, being newer than the last
 * survey.
 */
function problemsOf(
  transfer: UploadTransfer,
  { address }: ServerName,
  surveyedServer: SurveyedServer | null,
): OutstandingServer["problems"] {
  const surveyed = surveyedServer?.problems ?? [];
  const problem = address === null ? undefined : serverAt(transfer, address).rejection?.problem;
  return problem === undefined
    ? surveyed
    : [problem, ...surveyed.filter(({ about }) => about !== problem.about)];
}

/** Returns the fields of a report that show whether the survey could read a server. */
export function accessTo(
  server: SurveyedServer | null | undefined,
): Pick<OutstandingServer, "isUnread" | "refusesKeys"> {
  return server?.answered === true
    ? {}
    : { isUnread: true, ...(server?.refusesKeys && { refusesKeys: true }) };
}

/** Returns the servers that are not known to have the image, with the reason for each. */
export function serversMissingImage(transfer: UploadTransfer): readonly OutstandingServer[] {
  const { discovered, aborted } = transfer;
  const { machines, byMachine } = transfer.surveyed;
  const missing: OutstandingServer[] = [];
  // Deduplicate, because the loops below can find one server by its machine ID and by each of its addresses.
  const listed = new Set<string>();
  const unlisted = unlistedEntryPointsOf(machines);
  const add = (name: ServerName, surveyedServer: SurveyedServer | null, refusal: string | null): void => {
    const { silence = null, isCopy: hasDuplicateId = false, addresses = [] } = surveyedServer ?? {};
    const problems = problemsOf(transfer, name, surveyedServer);
    const machine = hasDuplicateId ? null : name.machine;
    const keys = [machine ?? [], name.address ?? [], addresses].flat();
    const isListed = keys.some((key) => listed.has(key));
    for (const key of keys) listed.add(key);
    const entry = discovered.get(name.machine as MachineId);
    const membership: Pick<OutstandingServer, "peerName" | "isUnlisted"> =
      entry !== undefined
        ? { peerName: unqualifiedPeerName(entry) }
        : surveyedServer !== null && unlisted.has(surveyedServer)
          ? { isUnlisted: true }
          : {};
    if (!isListed)
      missing.push({ ...name, ...membership, refusal, problems, silence, ...accessTo(surveyedServer) });
  };
  for (const machine of discovered.keys()) {
    if (byMachine.get(machine)?.isCopy === true || hasImage(transfer, machine)) continue;
    const name = serverNameOf(transfer, machine);
    const refused = name.address === null ? null : serverAt(transfer, name.address).rejection;
    if (refused?.reason === "no_config") continue;
    // If the survey has no server with this machine ID, look it up by address. A survey cannot learn the ID of a server
    // that is down once its peers have forgotten it.
    const surveyedServer =
      byMachine.get(machine) ?? (name.address === null ? null : surveyedServerAt(transfer, name.address));
    add(name, surveyedServer, aborted.get(machine) ?? refused?.reason ?? null);
    for (const address of addressesOfMachine(transfer, machine))
      if (!isRejectedAt(transfer, address)) listed.add(address);
  }
  const rejecting = addressesWhere(transfer, ({ rejection }) => rejection !== null);
  for (const address of new Set([...acceptedAddresses(transfer), ...rejecting])) {
    const { rejection, isDone, isConfirmed } = serverAt(transfer, address);
    const refusal = rejection?.reason ?? null;
    if (refusal === "no_config" || isDone || isConfirmed) continue;
    const surveyedServer = surveyedServerAt(transfer, address);
    const machine = machineAtAddress(transfer, address) ?? surveyedServer?.machine ?? null;
    if (machine !== null && hasImage(transfer, machine as MachineId, surveyedServer)) continue;
    add({ machine, address, hostname: surveyedServer?.hostname ?? null }, surveyedServer, refusal);
  }
  for (const surveyedServer of machines) {
    const { address, hostname, addresses } = surveyedServer;
    const machine = surveyedServer.machine ?? machineAtAddress(transfer, address);
    if (addresses.some((each) => isContactedAt(transfer, each))) continue;
    if (machine !== null && hasImage(transfer, machine as MachineId, surveyedServer)) continue;
    add({ machine, address, hostname }, surveyedServer, null);
  }
  return missing;
}

/**
 * Returns true if the machine has the image.
 *
 * @param surveyedServer the survey result that identifies the server if its machine ID is duplicated
 */
function hasImage(
  transfer: UploadTransfer,
  machine: MachineId,
  surveyedServer: SurveyedServer | null = null,
): boolean {
  const { receipts, confirmedMachines, surveyed, servers } = transfer;
  if (surveyedServer?.isCopy !== true) {
    const { addresses = [] } = surveyed.byMachine.get(machine) ?? {};
    const isConfirmed = (address: Address): boolean => serverAt(transfer, address).isConfirmed;
    return receipts.has(machine) || confirmedMachines.has(machine) || addresses.some(isConfirmed);
  }
  // If two servers share this machine ID, either could have sent the receipt, so with `--confirm` the receipt alone is
  // not enough.
  if (receipts.has(machine) && [...servers.values()].every(({ confirmPoll }) => confirmPoll === null))
    return true;
  return surveyedServer.addresses
    .map((each) => serverAt(transfer, each))
    .some(({ isConfirmed, isDone }) => isConfirmed || isDone);
}
