/**
 * Implements `--confirm majority` and `auto`: an upload succeeds when more than half of the path's servers have confirmed it,
 * or with `auto` one of a pair, and every other server is down.
 *
 * The total comes from a finished survey, never from the responses to the upload, because those omit the peers that a
 * server has not seen since it started. A server of unknown configuration counts towards the total, so missing
 * information can delay success but cannot cause it. No survey is needed if the confirmations satisfy `--confirm all`.
 *
 * A server is down if it responded neither directly nor through a relay, and its peers received no gossip from it during
 * the survey. We wait for a server that is merely slow, so a healthy cluster behaves as with `--confirm all`.
 */
import type { Address, MachineId } from "../../../core/model/ids.ts";
import type { MajorityNotice, OutstandingServer } from "../../../boundary/upload-events.ts";
import { type SurveyedServer, unlistedEntryPointsOf } from "../../survey/survey.ts";
import { hasDialFailed, machineIdentifiedAt } from "../cluster/addresses.ts";
import { serversWithImage } from "../cluster/report-server-lists.ts";
import {
  type ConfirmRequirement,
  excusesDownServers,
  minimumConfirmations,
} from "../../../core/model/confirm-requirement.ts";
import type { UploaderState, UploadTransfer } from "../state.ts";
import {
  confirmerFor,
  hasFailedAt,
  isUploadConfirmed,
  mayStillAdopt,
  serversToConfirm,
} from "./poll-confirmation.ts";
import { confirmerOf } from "./confirmer.ts";
import { addressesWhere, countConfirmedAddresses } from "../server-records.ts";

/** The number of the path's servers in each state. A `failed` server has rejected or aborted the upload, or denies us access. */
type ServerTally = Record<"confirmed" | "down" | "failed" | "pending", number>;

export function haveEnoughConfirmed(
  state: UploaderState,
  transfer: UploadTransfer,
  confirm: ConfirmRequirement,
): boolean {
  if (!transfer.cluster.surveys.hasResults) return isUploadConfirmed(transfer, "all");
  const tally = tallyServers(state, transfer);
  return tally !== null && tally.pending + tally.failed === 0 && !isShort(tally, confirm);
}

function isShort({ confirmed, down }: ServerTally, confirm: ConfirmRequirement): boolean {
  return confirmed < minimumConfirmations(confirm, confirmed + down);
}

/** Returns true if every server that is up has confirmed, rejected or aborted the upload. */
export function haveLiveServersDecided(state: UploaderState, transfer: UploadTransfer): boolean {
  return tallyServers(state, transfer)?.pending === 0;
}

/**
 * Returns what the user should know about the majority while the upload waits, or null if there is nothing to add.
 *
 * @param missing the servers without the image, with the cause of each wait
 */
export function majorityNoticeOf(
  state: UploaderState,
  transfer: UploadTransfer,
  missing: readonly OutstandingServer[],
): MajorityNotice | null {
  const { confirm } = state.config;
  const { completedCount, unaddressed } = transfer.cluster.surveys;
  if (confirm === null) {
    const isOnlyOutage = missing.length > 0 && missing.every(({ cause }) => cause === "unreachable");
    const down = missing.length + (unaddressed?.length ?? 0);
    return isOnlyOutage && serversWithImage(transfer).length > down ? { kind: "suggested" } : null;
  }
  if (!excusesDownServers(confirm) || countConfirmedAddresses(transfer) === 0) return null;
  const tally = tallyServers(state, transfer);
  // A single survey may have coincided with a server's start.
  if (tally === null) return completedCount > 1 ? { kind: "uncounted" } : null;
  const { confirmed, down, failed, pending } = tally;
  return pending + failed === 0 && isShort(tally, confirm)
    ? { kind: "short", confirmed, total: confirmed + down }
    : null;
}

/** With `--confirm majority` or `auto`, returns the servers that count as down because no address of theirs is known. */
export function unaddressedServersOf(
  { config }: UploaderState,
  { cluster }: UploadTransfer,
): readonly OutstandingServer[] {
  if (!excusesDownServers(config.confirm)) return [];
  return (cluster.surveys.unaddressed ?? []).map((name) => ({
    machine: null,
    address: null,
    hostname: name,
    refusal: null,
    problems: [],
    silence: { name, since: null, contact: "unreachable", by: null, isGone: false },
    cause: "unreachable",
    isUnread: true,
  }));
}

/**
 * Returns true if a server denies us access, and no other is worth waiting for. Such a server is running and can never confirm,
 * so the upload fails even if a peer has forwarded its receipt.
 */
export function isMajorityDenied(state: UploaderState, transfer: UploadTransfer): boolean {
  if (transfer.cluster.surveys.completedCount === 0 || denyingAddressesOf(transfer).size === 0) return false;
  const tally = tallyServers(state, transfer);
  return tally === null || (tally.pending === 0 && tally.failed > 0);
}

/** Empty until a server has the image, because the upload itself needs no read access. */
function denyingAddressesOf(transfer: UploadTransfer): ReadonlySet<Address> {
  if (transfer.receipts.size === 0) return new Set();
  return new Set([
    ...addressesWhere(transfer, ({ isUnreadable }) => isUnreadable),
    ...transfer.surveyed.machines.flatMap(({ refusesKeys, addresses }) => (refusesKeys ? addresses : [])),
  ]);
}

/** Returns null until a server has confirmed or denied access, and while the size of the cluster is unknown. */
function tallyServers(state: UploaderState, transfer: UploadTransfer): ServerTally | null {
  const { surveyed, hasTooManyServers, cluster } = transfer;
  const { unaddressed } = cluster.surveys;
  const denying = denyingAddressesOf(transfer);
  if (unaddressed === null || hasTooManyServers || countConfirmedAddresses(transfer) + denying.size === 0)
    return null;
  const tally = { confirmed: 0, down: unaddressed.length, failed: 0, pending: 0 };
  const confirmers = new Set<string>();
  const count = (
    key: string,
    addresses: readonly Address[],
    confirmer: string | null,
    isDown: boolean,
  ): void => {
    if (confirmer !== null) confirmers.add(confirmer);
    else if (hasFailedAt(transfer, key, addresses) || addresses.some((each) => denying.has(each)))
      tally.failed += 1;
    // A server that has a competing version may replace ours when it returns.
    else if (isDown && !addresses.some((address) => mayStillAdopt(transfer, address))) tally.down += 1;
    else tally.pending += 1;
  };

  const polled = serversToConfirm(transfer);
  const unlisted = unlistedEntryPointsOf(surveyed.machines);
  const members = surveyed.machines.filter((server) => !unlisted.has(server));
  for (const server of members) {
    const key = server.isCopy ? server.address : (server.machine ?? server.address);
    const addresses = [...server.addresses, ...(polled.get(key) ?? [])];
    count(key, addresses, confirmerOf(transfer, server.machine, addresses), isServerDown(transfer, server));
  }
  // Add the servers that the survey missed, such as one that has joined since.
  const memberAddresses = new Set(members.flatMap(({ addresses }) => addresses));
  for (const [key, addresses] of polled) {
    const machine = machineIdentifiedAt(transfer, key as Address) ?? key;
    if (surveyed.byMachine.has(machine) || addresses.some((each) => memberAddresses.has(each))) continue;
    const isDown = addresses.every((address) => hasDialFailed(state, address));
    count(key, addresses, confirmerFor(transfer, key, addresses), isDown);
  }
  return { ...tally, confirmed: confirmers.size };
}

export function isServerDown({ receipts }: UploadTransfer, server: SurveyedServer): boolean {
  const { answered, isUntried, silence, machine, refusesKeys } = server;
  if (answered || isUntried === true) return false;
  // A server that has a closed TCP port or refuses our keys can never confirm, so wait only for its forwarded receipt.
  if (silence?.contact === "udp_only" || refusesKeys === true) return receipts.has(machine as MachineId);
  return silence?.contact !== "slow";
}
