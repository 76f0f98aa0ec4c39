/**
 * Admission's rules for conditional uploads: which ones need a reservation, on which base, and how the voters' answer
 * becomes a response. An older client is reserved for as well, so that it cannot erase a decided change.
 */
import { assert } from "../../../core/base/assert.ts";
import { keyOf } from "../../../core/model/ids.ts";
import type { ReservationStatus } from "../../../core/wire/messages/vote-types.ts";
import { getEntry, headOf } from "../../../reconciliation/catalog.ts";
import { compareVersions, type Version, rankOf } from "../../../reconciliation/version.ts";
import { finalisableUntil, isRollbackOf } from "../../../reconciliation/version-role.ts";
import { connSupports } from "../../../rpc/connections.ts";
import { sendNotification } from "../../state/network-effects.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { IncomingUpload, ReservationResult, Upload } from "../../state/replication/admission.ts";
import { CONSULTATION_MS_MAX, consultVoters, openDirectoryVotes } from "../../state/replication/votes.ts";

/**
 * Returns the version on which an otherwise acceptable upload must be reserved, a reason code for rejecting it, or null
 * if it needs no reservation.
 */
export function reservationBaseOf(
  { config, catalog }: NodeState,
  { sender, path, version, reservation }: Upload,
): Version | string | null {
  if (sender.kind === "peer" || sender.oldImage === null || reservation !== undefined) return null;
  const { oldImage, change } = sender;
  if (!config.features.includes("votes") || change?.isUnguarded === true) return null;
  const entry = getEntry(catalog, path);
  const head = headOf(entry);
  if (head === null || compareVersions(version, head) === 0) return null;
  const isExpected = (each: Version | null): boolean =>
    each?.image === oldImage && (change?.oldTimestamp ?? each.timestamp) === each.timestamp;
  const base = [entry.pending, entry.committed].find(isExpected);
  // An older client may sign the image that is already here, whatever it expected.
  if (change === undefined) return compareVersions(version, head) < 0 ? null : (base ?? head);
  if (!base) return "replace_doesnt_match_index";
  // The final signature of a rollout bypasses the voters. An older client with a slow clock may sign a time below it.
  const mayBeErased =
    version.timestamp <= finalisableUntil(base) &&
    version.image !== base.image &&
    !isRollbackOf(version, base);
  return compareVersions(version, head) < 0 || mayBeErased ? "older_than_present" : base;
}

export function requestReservation(node: NodeState, upload: IncomingUpload, base: Version): void {
  const { sender, path, ticket, version, verified } = upload;
  const [signature, key] = [verified[0]?.signature, verified[0]?.by[0]];
  assert(
    sender.kind === "client" && signature !== undefined && key !== undefined,
    "a client's verified upload is reserved",
  );
  const grant = { version: rankOf(version), base: rankOf(base), attempt: sender.change?.attempt ?? null };
  const purpose = { kind: "reserve", ticket, operation: { kind: "reserve", grant, key, signature } } as const;
  const directory = openDirectoryVotes(node.votes, keyOf(path));
  consultVoters(directory, { path, purpose }, sender.change?.waitMs ?? CONSULTATION_MS_MAX, node.now.mono);
}

/** Lets the client offer a reserved version to other servers while this one still writes its upload record. */
export function announceReservation(node: NodeState, { sender, version, reservation }: Upload): void {
  if (sender.kind === "peer" || sender.change === undefined || reservation?.kind !== "reserved") return;
  if (!connSupports(node.connections, sender.conn, "early-offers")) return;
  const [{ attempt }, { cluster }] = [sender.change, reservation];
  const notice = { attempt, timestamp: version.timestamp, ...(cluster !== undefined && { cluster }) };
  sendNotification(node, sender.conn, { type: "Reserved", ...notice });
}

const REASON_BY_RESULT = {
  reserved: null,
  stale_base: "replace_doesnt_match_index",
  stale_time: "older_than_present",
  busy: "already_uploading_different_version",
  no_majority: "no_majority",
  unguarded: "no_majority",
} as const;

/** Returns the reason code for rejecting the upload, or null if it proceeds. */
export function refusalFor({ sender }: Upload, result: ReservationResult): string | null {
  if (result.kind === "disk_failed") return result.code;
  const { kind } = result;
  // A client with the feature warns its user first, and then sends the upload again.
  return kind === "unguarded" && sender.kind === "client" && sender.change === undefined
    ? null
    : REASON_BY_RESULT[kind];
}

/** Returns the voters' answer for a client that understands it. */
export function reservationStatusOf({ sender, reservation }: Upload): ReservationStatus | undefined {
  if (sender.kind === "peer" || sender.change === undefined || reservation === undefined) return undefined;
  const isRejection =
    reservation.kind === "stale_base" ||
    reservation.kind === "stale_time" ||
    reservation.kind === "disk_failed";
  return isRejection ? undefined : reservation;
}
