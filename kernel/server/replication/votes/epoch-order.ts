/**
 * Orders the epochs of one cluster, and distinguishes them from those of other clusters. It has no side effects.
 *
 * A server changes its cluster only if it and the sender list each other. A copy of a database or a reused address
 * gives one server a route to another, but does not make both list each other.
 */
import { compareText } from "../../../core/base/text.ts";
import { type Epoch, isDissolved, type Member } from "../../../core/model/votes.ts";

export type EpochOrder = "older" | "same" | "newer" | "foreign";

/** Compares another server's epoch with ours. `isMutual` is true if the two servers list each other. */
export function compareEpochs(theirs: Epoch | null, ours: Epoch | null, isMutual: boolean): EpochOrder {
  if (theirs?.id === ours?.id) return "same";
  if (theirs === null) return "older";
  // Two clusters that absorbed each other at the same time must not swap their epochs for ever.
  if (ours?.replaces.includes(clusterOf(theirs)) && theirs.replaces.includes(clusterOf(ours)))
    return "foreign";
  if (ours === null || theirs.replaces.includes(clusterOf(ours))) return isMutual ? "newer" : "foreign";
  if (ours.replaces.includes(clusterOf(theirs))) return isMutual ? "older" : "foreign";
  // A dissolved cluster has nothing to protect, so its servers follow another cluster like servers without a list.
  const areUnrelated = theirs.cluster !== null && ours.cluster !== null && theirs.cluster !== ours.cluster;
  if (areUnrelated && isMutual && (isDissolved(ours) || isDissolved(theirs))) {
    const order = Number(isDissolved(ours)) - Number(isDissolved(theirs)) || compareText(theirs.id, ours.id);
    return order > 0 ? "newer" : "older";
  }
  if ((theirs.number - ours.number || compareText(theirs.id, ours.id)) > 0)
    return descendsFrom(theirs, ours, isMutual) ? "newer" : "foreign";
  return descendsFrom(ours, theirs, isMutual) ? "older" : "foreign";
}

/** Returns the ID by which a reset names the cluster that it replaces. */
export function clusterOf({ cluster, id }: Epoch): string {
  return cluster ?? id;
}

function descendsFrom(newer: Epoch, older: Epoch, isMutual: boolean): boolean {
  // Two resets may have named the same server, and members that were downgraded assign an ID again.
  if (newer.cluster !== null && older.cluster !== null)
    return newer.cluster === older.cluster || (isMutual && shareSeat(newer.members, older.members));
  const isSuccessor =
    !newer.isForced && newer.replaces.length === 0 && shareSeat(seatsOf(newer), seatsOf(older));
  return isSuccessor || (isMutual && older.cluster === null);
}

/** Returns the seats of an epoch and of its predecessor. */
export function seatsOf({ members, previous }: Epoch): readonly Member[] {
  return [...members, ...(previous?.members ?? [])];
}

function shareSeat(some: readonly Member[], others: readonly Member[]): boolean {
  return some.some((member) => member.token !== null && holdsSeat(others, member));
}

export function holdsSeat(
  members: readonly Member[],
  { machine, token }: Pick<Member, "machine" | "token">,
): boolean {
  return members.some((member) => member.machine === machine && member.token === token);
}

type Identity = Pick<Member, "machine">;

export function isAmong(servers: readonly Identity[], { machine }: Identity): boolean {
  return machine !== null && servers.some((each) => each.machine === machine);
}

/** Returns true for an epoch that inherits no records: the first of a directory, or the first after a dissolution. */
export function isFirstEpoch({ previous, replaces, isReset }: Epoch): boolean {
  return previous === null ? replaces.length === 0 : previous.members.length === 0 && isReset !== true;
}
