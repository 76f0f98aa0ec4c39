/**
 * Limits the status traffic of an upload while nothing is wrong.
 *
 * A progress poll costs more than a kilobyte and a survey about ten per server, so at their full rates they soon exceed
 * a small update itself. Both exist mainly to explain a wait. A server that is fetching needs no explanation, so such
 * servers are polled in rotation, and surveys are postponed while all servers are fetching and the upload advances. Any
 * other server is polled in every round, and restores the normal interval between surveys.
 */
import type { Address, MonoMs } from "../../../core/model/ids.ts";
import type { OutstandingServer } from "../../../boundary/upload-events.ts";
import type { PollSchedule } from "../cluster/cluster-view.ts";
import { serversMissingImage } from "../cluster/report-server-lists.ts";
import type { UploadTransfer } from "../state.ts";

/** Maximum number of servers polled per round. Larger clusters are polled in rotation. */
const POLLS_PER_ROUND_MAX = 16;
/** Number of rounds in which every fetching server is polled once, unless `POLLS_PER_ROUND_MAX` prevents it. */
const ROTATION_ROUNDS = 4;
const FETCHING_POLLS_MIN = 2;
/** A round may poll one fetching server for each such amount of image data sent, which adds at most 2 % to it. */
const SENT_BYTES_PER_POLL = 64 * 1024;
/** An upload has stopped advancing if the client has sent nothing and no server has reported progress for this long. */
const STALL_MS = 10_000;
/** A busy server may take this long to learn of an upload and find a source for it. */
const START_MS = 4_000;

export function createPollSchedule(now: MonoMs): PollSchedule {
  return { polledAt: new Map(), sentBytes: 0, advancedAt: now };
}

/** Chooses the servers for one round of polls, starting with those that have waited longest. */
export function choosePolledServers(
  schedule: PollSchedule,
  transfers: readonly UploadTransfer[],
  candidates: readonly Address[],
  now: MonoMs,
): readonly Address[] {
  const { polledAt } = schedule;
  const sentBytes = transfers.reduce((sum, each) => sum + each.sentBytes, 0);
  if (sentBytes !== schedule.sentBytes) schedule.advancedAt = now;
  const fetching = new Set(
    candidates.filter((address) => transfers.some((each) => isFetching(each, address))),
  );
  let allowance = Math.max(
    FETCHING_POLLS_MIN,
    Math.ceil(fetching.size / ROTATION_ROUNDS),
    Math.floor((sentBytes - schedule.sentBytes) / SENT_BYTES_PER_POLL),
  );
  schedule.sentBytes = sentBytes;
  const chosen = candidates
    .toSorted((a, b) => (polledAt.get(a) ?? -1) - (polledAt.get(b) ?? -1))
    .filter((address) => !fetching.has(address) || allowance-- > 0)
    .slice(0, POLLS_PER_ROUND_MAX);
  for (const address of chosen) polledAt.set(address, now);
  return chosen;
}

/** Returns true if the transfer is advancing, and waits only for servers that responded to the last survey and are fetching. */
export function isAdvancingNormally(transfer: UploadTransfer, now: MonoMs): boolean {
  const missing = serversMissingImage(transfer);
  const isStarting = now < (transfer.begunAt ?? now) + START_MS;
  const isHealthy = ({ address, refusal, silence, isUnread }: OutstandingServer): boolean => {
    if (address === null || refusal !== null || silence !== null || isUnread === true) return false;
    const poll = transfer.polls.get(address);
    return poll === undefined || isFetching(transfer, address) || (isStarting && poll.failures === 0);
  };
  return (
    now - transfer.cluster.pollSchedule.advancedAt < STALL_MS &&
    missing.length > 0 &&
    missing.every(isHealthy)
  );
}

function isFetching({ polls }: UploadTransfer, address: Address): boolean {
  return polls.get(address)?.download?.cause === "fetching";
}
