/**
 * Selects the servers to which the upload is offered directly because they seem to have aborted its download, or to be
 * cut off from their peers.
 *
 * A server sends an abort such as `no_space` only to its own clients, so any other client would wait for it until the
 * deadline. A survey shows the problem `download PATH`, but not which version it concerns. The server's response to a
 * direct offer settles that.
 *
 * An upload with one connection relies on that server to pass the version on, which a partition prevents. It therefore
 * also selects the servers that have no download, or a stalled one, once the upload has stopped advancing. So does an
 * upload that has lost all its connections, for example because its servers have moved, since it then gets no receipts.
 * Any upload selects a server whose gossip does not reach a peer, because that gossip carries its receipt.
 *
 * No server is selected until another one has committed the version. From then on the version spreads by anti-entropy,
 * which ignores the `oldImage` condition, so a direct offer omits it too. Otherwise a server that also missed the
 * previous version would report a conflict.
 */
import type { Address, MachineId } from "../../../core/model/ids.ts";
import type { SurveyedServer } from "../../survey/survey.ts";
import type { UploaderState, UploadTransfer } from "../state.ts";
import { serverAt } from "../server-records.ts";

/** Maximum number of extra connections for direct offers. */
export const DIRECT_OFFERS_MAX = 8;
/** How long the upload may be idle before a server without a download counts as lagging. */
const LAG_MS = 2_000;
/** The same for a server with a download. It keeps reporting a source for a while after it has been cut off. */
const STALLED_DOWNLOAD_MS = 5_000;

export function directOfferTargets(state: UploaderState, transfer: UploadTransfer): readonly Address[] {
  if (transfer.receipts.size === 0) return [];
  return transfer.surveyed.machines
    .filter((server) => needsOffer(state, transfer, server))
    .map(({ address }) => address);
}

function needsOffer(
  { config, now }: UploaderState,
  transfer: UploadTransfer,
  server: SurveyedServer,
): boolean {
  const { job, discovered, receipts, aborted, supersededAt, activity, cluster } = transfer;
  const isDisconnected = now.mono - (transfer.disconnectedSince ?? now.mono) >= LAG_MS;
  const isCutOff = server.silence?.contact === "tcp_only";
  const isOverdue =
    (config.connections === 1 || isDisconnected || isCutOff) && now.mono - activity.at >= LAG_MS;
  // An older server may not compare timestamps, so an offer without a condition could replace a newer version.
  const isLagging = isOverdue && supersededAt === null && server.features.includes("votes");
  if (!isLagging && !server.problems.some(({ about }) => about === `download ${job.path}`)) return false;
  if (!server.answered || server.relayedBy !== undefined || server.isMisrouted === true) return false;
  const machine = server.machine as MachineId;
  if (!discovered.has(machine) || receipts.has(machine) || aborted.has(machine)) return false;
  const isStalled = isLagging && now.mono - cluster.pollSchedule.advancedAt >= STALLED_DOWNLOAD_MS;
  return server.addresses.every((address) => {
    const { isAccepted, rejection, downloadPoll } = serverAt(transfer, address);
    const download = downloadPoll?.download ?? null;
    const isIdle =
      download === null || (isStalled && (download.cause === "fetching" || download.cause === "no_source"));
    return !isAccepted && rejection === null && isIdle;
  });
}
