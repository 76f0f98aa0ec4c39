/**
 * Keeps the control traffic of an upload to a large cluster at one request per server.
 *
 * Surveys and progress polls exist to explain a wait, and cost the servers more than a small deployment does. If they ran
 * on a timer, busy servers would prolong the upload and so receive more of them. In a large cluster they therefore run only
 * once the upload has gone quiet. Until then the client relies on receipts, which the servers push.
 *
 * `--confirm` also needs a survey to find servers that only some peer lists name. The peer digests in the confirmations
 * usually prove that there are none.
 */
import { digestOfPeers } from "../../../boundary/status/peer-digest.ts";
import type { MonoMs } from "../../../core/model/ids.ts";
import { SMALL_CLUSTER_SERVERS_MAX } from "../../survey/peer-lists.ts";
import type { UploaderState, UploadTransfer } from "../state.ts";
import { acceptedAddresses, countConfirmedAddresses, serverAt } from "../server-records.ts";

const QUIET_MS_MIN = 2_000;
/** A conditional change that is decided waits only for the servers that are up, so it finds out sooner which are. */
const MADE_QUIET_MS_MIN = 500;
/** If many servers are late, they are more likely to be busy than broken. */
const QUIET_MS_PER_SERVER = 500;
const QUIET_MS_MAX = 10_000;

export function isLargeCluster({ discovered }: UploadTransfer): boolean {
  return discovered.size > SMALL_CLUSTER_SERVERS_MAX;
}

/** Records the time if the transfer has sent data, or a server has accepted, received or confirmed it, since the last call. */
export function recordActivity(transfer: UploadTransfer, now: MonoMs): void {
  const { sentBytes, receipts, activity } = transfer;
  const count =
    sentBytes + acceptedAddresses(transfer).length + receipts.size + countConfirmedAddresses(transfer);
  if (count !== activity.count) transfer.activity = { count, at: now };
}

/** Returns true if the cluster is large, and the transfer is waiting for servers but has advanced recently. */
export function isLargeAndActive({ config, now }: UploaderState, transfer: UploadTransfer): boolean {
  const { discovered, receipts, confirmedMachines, activity, condition, cluster } = transfer;
  const done =
    config.confirm === null
      ? receipts.size
      : Math.max(confirmedMachines.size, countConfirmedAddresses(transfer));
  if (!isLargeCluster(transfer) || done >= discovered.size) return false;
  const late = discovered.size - receipts.size;
  const quietMsMin = condition?.outcome?.kind === "made" ? MADE_QUIET_MS_MIN : QUIET_MS_MIN;
  const quietMs = Math.min(QUIET_MS_MAX, Math.max(quietMsMin, late * QUIET_MS_PER_SERVER));
  return now.mono - Math.max(activity.at, cluster.pollSchedule.advancedAt) < quietMs;
}

/**
 * Returns true if a survey would find exactly the discovered servers: each of them has reported that its peers are the
 * others, at the addresses that we know, and every entry point is a different one of them.
 */
export function arePeerListsKnown(transfer: UploadTransfer): boolean {
  const { discovered, confirmedMachines, cluster } = transfer;
  if (confirmedMachines.size < discovered.size || cluster.resolving > 0) return false;
  const entryPoints = new Set(
    [...cluster.initial].flatMap((address) => serverAt(transfer, address).confirmer ?? []),
  );
  const members = [...confirmedMachines].flatMap(([machine, peers]) =>
    peers === null
      ? []
      : [{ machine, address: cluster.book.listedAt.get(machine) ?? peers.address, digest: peers.digest }],
  );
  if (members.length !== discovered.size || entryPoints.size !== cluster.initial.size) return false;
  const expected = digestOfPeers(members);
  return members.every(
    (member) => discovered.has(member.machine) && digestOfPeers([member], member.digest) === expected,
  );
}
