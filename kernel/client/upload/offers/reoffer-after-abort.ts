/**
 * Selects the servers to which the upload is offered directly because they seem to have aborted its download.
 *
 * A server sends an abort such as `no_space` only to its own clients, so any other client would wait for it until the
 * deadline. A survey shows the problem `download PATH`, but not which version it concerns. The server's response to a
 * direct offer settles that.
 *
 * No server is selected until another one has committed the version. From then on the version spreads by anti-entropy,
 * which ignores the `oldImage` condition, so a direct offer omits it too. Otherwise a server that also missed the
 * previous version would report a conflict.
 */
import type { Address, MachineId } from "../../../core/model/ids.ts";
import type { SurveyedServer } from "../../survey/survey.ts";
import type { UploadTransfer } from "../state.ts";
import { serverAt } from "../server-records.ts";

/**
 * Maximum number of extra connections for offering the upload directly to servers that seem to have aborted its
 * download.
 */
export const DIRECT_OFFERS_MAX = 8;

export function directOfferTargets(transfer: UploadTransfer): readonly Address[] {
  if (transfer.receipts.size === 0) return [];
  return transfer.surveyed.machines
    .filter((server) => needsOffer(transfer, server))
    .map(({ address }) => address);
}

function needsOffer(transfer: UploadTransfer, server: SurveyedServer): boolean {
  const { job, discovered, receipts, aborted } = transfer;
  if (!server.problems.some(({ about }) => about === `download ${job.path}`)) return false;
  if (!server.answered || server.relayedBy !== undefined || server.isMisrouted === true) return false;
  const machine = server.machine as MachineId;
  if (!discovered.has(machine) || receipts.has(machine) || aborted.has(machine)) return false;
  return server.addresses.every((address) => {
    const { isAccepted, rejection, downloadPoll } = serverAt(transfer, address);
    return !isAccepted && rejection === null && (downloadPoll?.download ?? null) === null;
  });
}
