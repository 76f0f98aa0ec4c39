/**
 * Limits the status traffic of an upload while nothing is wrong.
 *
 * A progress poll costs more than a kilobyte and a survey about ten per server, so at their full rates they soon exceed
 * a small update itself. Both exist mainly to explain a wait. A server that is fetching needs no explanation, so such
 * servers are polled in rotation, and surveys are postponed while all servers are fetching and the upload advances. Any
 * other server is polled in every round, and restores the normal interval between surveys.
 *
 * While an upload to a large cluster advances, only a small sample of servers is polled, from which the progress of the
 * others is estimated.
 */
import type { Address, MonoMs } from "../../../core/model/ids.ts";
import type { OutstandingServer } from "../../../boundary/upload-events.ts";
import type { PollSchedule } from "../cluster/cluster-view.ts";
import { serversMissingImage } from "../cluster/report-server-lists.ts";
import { isLargeAndActive } from "../cluster/large-cluster.ts";
import type { UploaderState, UploadTransfer } from "../state.ts";
import { serverAt } from "../server-records.ts";

/**
 * Maximum number of polls per round, including those still in flight, so that slow servers are polled less often. Larger
 * clusters are polled in rotation.
 */
const POLLS_PER_ROUND_MAX = 16;
/** The number of servers in the sample of a large cluster. Each round polls one of them. */
const SAMPLE_SIZE = 2;
/** Number of consecutive failed polls after which a server counts as unreachable. A single response may just be late. */
export const POLL_FAILURES_MAX = 2;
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
  state: UploaderState,
  schedule: PollSchedule,
  transfers: readonly UploadTransfer[],
  missing: readonly Address[],
  inFlight: ReadonlySet<Address>,
): readonly Address[] {
  const now = state.now.mono;
  const { polledAt } = schedule;
  const sentBytes = transfers.reduce((sum, each) => sum + each.sentBytes, 0);
  if (sentBytes !== schedule.sentBytes) schedule.advancedAt = now;
  const isSampled = transfers.every((each) => isLargeAndActive(state, each));
  const candidates = (isSampled ? sampleOf(transfers, missing) : missing).filter(
    (each) => !inFlight.has(each),
  );
  const busyCount = missing.filter((each) => inFlight.has(each)).length;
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
    .slice(0, isSampled ? 1 : Math.max(0, POLLS_PER_ROUND_MAX - busyCount));
  for (const address of chosen) polledAt.set(address, now);
  return chosen;
}

/** Returns the same servers in each round, until they have the image or stop responding. A stale share would distort the mean. */
function sampleOf(transfers: readonly UploadTransfer[], missing: readonly Address[]): readonly Address[] {
  const isDown = (address: Address): boolean =>
    transfers.some((each) => (serverAt(each, address).downloadPoll?.failures ?? 0) >= POLL_FAILURES_MAX);
  return missing.toSorted((a, b) => Number(isDown(a)) - Number(isDown(b))).slice(0, SAMPLE_SIZE);
}

/** Returns true if the transfer is advancing, and waits only for servers that responded to the last survey and are fetching. */
export function isAdvancingNormally(transfer: UploadTransfer, now: MonoMs): boolean {
  const missing = serversMissingImage(transfer);
  const isStarting = now < (transfer.begunAt ?? now) + START_MS;
  const isHealthy = ({ address, refusal, silence, isUnread }: OutstandingServer): boolean => {
    if (address === null || refusal !== null || silence !== null || isUnread === true) return false;
    const poll = serverAt(transfer, address).downloadPoll;
    return poll === null || isFetching(transfer, address) || (isStarting && poll.failures === 0);
  };
  return (
    now - transfer.cluster.pollSchedule.advancedAt < STALL_MS &&
    missing.length > 0 &&
    missing.every(isHealthy)
  );
}

function isFetching(transfer: UploadTransfer, address: Address): boolean {
  return serverAt(transfer, address).downloadPoll?.download?.cause === "fetching";
}
