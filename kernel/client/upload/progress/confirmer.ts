/**
 * Determines which servers have confirmed an upload.
 *
 * A confirmation counts for the machine that sent it, not for the address that we dialled. Behind a port forward or a
 * load balancer, several addresses may lead to one machine, and one address to several machines.
 */
import type { Address, MachineId } from "../../../core/model/ids.ts";
import type { UploadTransfer } from "../state.ts";
import { surveyedServerAt } from "../cluster/addresses.ts";
import { serverAt } from "../server-records.ts";

/**
 * Returns the identity whose confirmation counts for a server, or null if there is none. Equal results mean the same
 * server.
 *
 * @param machine the server's machine ID, or null if it is known only by its addresses
 */
export function confirmerOf(
  transfer: UploadTransfer,
  machine: string | null,
  addresses: readonly Address[],
): string | null {
  const { byMachine } = transfer.surveyed;
  const hasDuplicateId = machine !== null && byMachine.get(machine)?.isCopy === true;
  if (!hasDuplicateId && transfer.confirmedMachines.has(machine as MachineId)) return machine;
  for (const address of addresses) {
    const { isConfirmed, confirmer: responder } = serverAt(transfer, address);
    if (!isConfirmed) continue;
    const surveyedServer = surveyedServerAt(transfer, address);
    const isSurveyedMachine = responder !== null && responder === surveyedServer?.machine;
    if (surveyedServer?.isMisrouted === true && !isSurveyedMachine) continue;
    if (responder === null) return address;
    if (surveyedServer?.isCopy === true) return surveyedServer.address;
    const wasReplaced = machine !== null && !byMachine.has(machine) && isSurveyedMachine;
    if (machine === null || machine === responder || wasReplaced) return responder;
  }
  return null;
}
