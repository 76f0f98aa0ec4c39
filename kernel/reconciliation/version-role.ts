/**
 * The role of a signature: why a client signed a version, and what that version inherits from the one that it was made from.
 *
 * The record of a deployment states the role in `action`, and that of a rollout states its pre-signed rollback in `fallback`. An
 * ordinary deployment is the default, and needs no record. Older releases neither write nor read roles, and a record can arrive
 * after its version, so the timestamp encodes a part of the role too:
 *
 *   even: deploy     odd: the author stays     T + 1: cancels the version at T     T + 3: finalises the rollout at T
 *
 * No other file may compute with these offsets or test a timestamp's parity. A role is only the signer's claim: it selects the
 * evidence that a server looks for (`server/records/permissions.ts`), and never replaces it.
 */
import type { ImageId } from "../core/model/ids.ts";
import { type Version, type VersionRank, withLargeBlocks } from "./version.ts";
import { provenanceOf } from "../core/wire/signed-state.ts";

type RoleRules = {
  /** The value of `action` in a record. These are wire names. */
  readonly action: string | null;
  /** The action in `history --all`, or null if the signature is only a step of another command. */
  readonly event: string | null;
  /** The earlier author stays on record, so that revoking that key still revokes the version. */
  readonly author: boolean;
  /** The version shows the message and the metadata of the deployment of its files. */
  readonly message: boolean;
  /** The client signs the earlier version's expiry again. */
  readonly expiry: boolean;
  /** The earlier approval that permits the image: one whose key is still `accepted`, or any that the server has `recorded`. */
  readonly approval: "none" | "accepted" | "recorded";
};

// biome-ignore format: a table
export const ROLES = {
  deploy:   { action: null,       event: "deploy",   author: false, message: false, expiry: false, approval: "none" },
  assets:   { action: "assets",   event: null,       author: true,  message: true,  expiry: true,  approval: "accepted" },
  restore:  { action: "rollback", event: "rollback", author: true,  message: true,  expiry: false, approval: "recorded" },
  retry:    { action: "retry",    event: "retry",    author: true,  message: true,  expiry: true,  approval: "accepted" },
  cancel:   { action: "cancel",   event: "rollback", author: true,  message: true,  expiry: true,  approval: "recorded" },
  finalise: { action: "finalise", event: null,       author: true,  message: true,  expiry: true,  approval: "recorded" },
} as const satisfies Readonly<Record<string, RoleRules>>;

export type VersionRole = keyof typeof ROLES;
export const VERSION_ROLES = Object.keys(ROLES) as readonly VersionRole[];

const ROLLBACK_OFFSET_MS = 1;
/** The final signature of a rollout outranks its pre-signed rollback, and a reversal of that. */
const FINAL_OFFSET_MS = 3;

/**
 * A command with several signatures dates the first one at least this long after the version that it has found. Each step and each
 * tied vote adds a few milliseconds, so timestamps within half of this gap may belong to a command that started earlier.
 */
export const ORDER_GAP_MS = 100;
/**
 * Such commands compete for adjacent timestamps. They therefore use only one even and one odd value in each slot, so that none is
 * taken for the cancellation or the final signature of another.
 */
const SLOT_MS = 8;
const ODD_SLOT_OFFSET_MS = 5;

/** Returns the role that a record states, or null. */
export function statedRoleOf(action: string | undefined): VersionRole | null {
  return VERSION_ROLES.find((role) => ROLES[role].action === action) ?? null;
}

/**
 * Infers the role of a signature that states none. A retry looks like a rollback.
 *
 * @param imagesAt returns the images that were signed for the same path with a timestamp
 */
export function inferRole(
  { image, timestamp }: VersionRank,
  imagesAt: (timestamp: number) => readonly ImageId[] = () => [],
): VersionRole {
  if (imagesAt(timestamp - ROLLBACK_OFFSET_MS).some((other) => other !== image)) return "cancel";
  if (timestamp % 2 === 0) return "deploy";
  return imagesAt(timestamp - FINAL_OFFSET_MS).includes(image) ? "finalise" : "restore";
}

/** Returns the timestamp that cancels a version. It identifies that version, and still loses to every newer upload. */
export function rollbackTimestampOf({ timestamp }: Pick<VersionRank, "timestamp">): number {
  return timestamp + ROLLBACK_OFFSET_MS;
}

/** The inverse of `rollbackTimestampOf`. */
export function cancelledTimestampOf({ timestamp }: Pick<VersionRank, "timestamp">): number {
  return timestamp - ROLLBACK_OFFSET_MS;
}

/** Returns the timestamp that finalises a version's canary rollout. */
export function finalTimestampOf({ timestamp }: Pick<VersionRank, "timestamp">): number {
  return timestamp + FINAL_OFFSET_MS;
}

/** Returns the timestamp up to which the final signature of a version, should it be a rollout, can replace a successor. */
export function finalisableUntil({ timestamp }: Pick<VersionRank, "timestamp">): number {
  return timestamp % 2 === 0 ? finalTimestampOf({ timestamp }) : 0;
}

/** Returns true if `version` cancels `before`, as a failed canary rollout and `ciruela release stop` do. */
export function isRollbackOf(version: VersionRank, before: VersionRank): boolean {
  return version.timestamp === before.timestamp + ROLLBACK_OFFSET_MS && version.image !== before.image;
}

/** The fields of an upload that decide the parity of its timestamp. */
type SigningIntent = {
  readonly role?: VersionRole;
  readonly known?: ImageId;
  readonly canary?: object;
  readonly startedAt?: number;
};

/**
 * Chooses the timestamp for an upload: the current time or the start of its command, but later than the `newest` version and its possible
 * rollback and final signature. Deployments are even, so that two concurrent ones are never mistaken for a version and its rollback.
 */
export function nextUploadTimestamp(now: number, newest: number, intent: SigningIntent = {}): number {
  const { role = "deploy", known, canary, startedAt } = intent;
  // A rollout is even, so that its rollback and its final signature are odd. Its signer therefore becomes the author, even in a
  // retry. A rollback that composes a new image is even too, because its release records the author.
  const parity = Number(
    ROLES[role].author && canary === undefined && (known !== undefined || role === "assets"),
  );
  const earliest = newest + FINAL_OFFSET_MS + 1;
  const offset = parity * ODD_SLOT_OFFSET_MS;
  if (startedAt !== undefined)
    return Math.ceil((Math.max(startedAt, earliest) - offset) / SLOT_MS) * SLOT_MS + offset;
  return Math.max(now - ((now + parity) % 2), earliest + ((earliest + parity) % 2));
}

/**
 * Returns `after` with the earlier signatures of `before`, if both are versions of the same image. A client that signs an
 * image without having its files does not vouch for them, so the previous author stays on record.
 *
 * The role is inferred, so that every server reaches the same result, with or without the record.
 */
export function withProvenance(
  before: Version | null,
  after: Version,
  replaced: VersionRank | null,
): Version {
  if (before?.image !== after.image) return after;
  const sized = withLargeBlocks(after, before.hasLargeBlocks === true);
  if (before.timestamp >= after.timestamp) return { ...sized, ...provenanceOf(before) };
  const signing = { timestamp: before.timestamp, signatures: before.signatures };
  const role = inferRole(after, (timestamp) => (replaced?.timestamp === timestamp ? [replaced.image] : []));
  return {
    ...sized,
    ...(before.release && { release: before.release }),
    first: before.first ?? signing,
    ...(ROLES[role].author && { author: before.author ?? signing }),
  };
}
