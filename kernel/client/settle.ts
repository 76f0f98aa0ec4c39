/**
 * How a conditional replace ends when another one meets it. Servers take whichever comes first and then agree on the
 * greater version, so a refusal is no loss, nor an acceptance a gain: what counts is what all of them have in the end.
 */
import type { Address, ImageId, MachineId } from "../ids.ts";
import type { IndexBody } from "../index/builder.ts";
import { differencesBetween } from "../index/difference.ts";
import type { Report } from "../report.ts";
import { sourcesAmong, type Surveyed } from "./survey.ts";

export type Settled =
  | { readonly kind: "open" } // they do not agree yet, or nothing has begun
  | { readonly kind: "ours" }
  /** `isIn`: the winner has come after our change, and not instead of it. */
  | { readonly kind: "superseded"; readonly by: ImageId; readonly isIn?: true };

/**
 * Ours counts only on at least half of the servers: else the others could agree on another change of the same version, and lose ours.
 * Exactly half leaves that risk, and lets a pair of servers work while one is down.
 *
 * @param before  what was there when the replace was made; null if a server has said that something newer than ours has come
 */
export function settled(servers: readonly Surveyed[], before: ImageId | null, ours: ImageId): Settled {
  const holdings = servers.flatMap((each) => each.holdings);
  const [first] = holdings;
  if (first === undefined || first.image === before) return { kind: "open" };
  if (!holdings.every(({ image, state }) => image === first.image && state === "complete"))
    return { kind: "open" };
  if (first.image !== ours) return { kind: "superseded", by: first.image };
  return { kind: isOnHalf(servers, ours) ? "ours" : "open" };
}

/** Servers that do not answer count as servers without the image. */
export function isOnHalf(servers: readonly Surveyed[], wanted: ImageId): boolean {
  return isHalf(servers, (each) => shows(each, (image) => image === wanted));
}

/** The servers with another image than `before`, if they are at least half: one that is behind would still take a change of `before`. */
export function replacedAt(servers: readonly Surveyed[], before: ImageId): readonly Address[] {
  const hasOther = (each: Surveyed): boolean => shows(each, (image) => image !== before);
  return isHalf(servers, hasOther) ? sourcesAmong(servers.filter(hasOther)) : [];
}

/** Whether an image has counted: of one that fewer servers have had, the next upload may have known nothing. */
export function wasOnHalf(servers: readonly Surveyed[], wanted: ImageId): boolean {
  return isHalf(servers, ({ versions }) => versions?.some(({ image }) => image === wanted) === true);
}

function shows({ holdings }: Surveyed, is: (image: ImageId) => boolean): boolean {
  return holdings.some(({ image, state }) => state === "complete" && is(image));
}

function isHalf(servers: readonly Surveyed[], counts: (server: Surveyed) => boolean): boolean {
  const count = servers.filter(counts).length;
  return count > 0 && 2 * count >= servers.filter(({ isConfigured }) => isConfigured !== false).length;
}

/** Whether a later tree has all that ours has changed, so that the change must not be made a second time. */
export function hasChange(before: IndexBody, ours: IndexBody, later: IndexBody): boolean {
  const changed = new Set(differencesBetween(before, ours).map(({ path }) => path));
  return changed.size > 0 && !differencesBetween(ours, later).some(({ path }) => changed.has(path));
}

/** Reasons that say no more than that another replace has met ours; true where ours may win there all the same. */
const CONFLICTS: ReadonlyMap<string, boolean> = new Map([
  ["replace_doesnt_match_index", true],
  ["already_uploading_different_version", true],
  ["older_than_present", false],
  ["superseded_by_newer", false],
]);

export function isConflict(reason: string): boolean {
  return CONFLICTS.has(reason);
}

/** Whether a server that has refused ours may come to hold it, when servers agree on it. */
export function isUndecided(reason: string): boolean {
  return CONFLICTS.get(reason) === true;
}

/** Whether servers may yet agree on something: each that refused ours or gave it up did so because of another one. */
export function isContested(refusals: readonly string[]): boolean {
  return refusals.length > 0 && refusals.every(isConflict);
}

/** What a client has learnt of its conditional replace, from reports of the upload and from looks at the servers. */
export type Contest = {
  readonly before: ImageId;
  /** Null until it is computed. */
  ours: ImageId | null;
  /** Why servers have refused the upload or given it up, and errors of the client. */
  readonly refusals: string[];
  readonly received: Set<MachineId>;
  /** The command `after` has failed for ours on some server. */
  isTroubled: boolean;
  /** Ours loses to the present version, and to no other change. */
  isTooEarly: boolean;
  /** A look has found ours on the servers. */
  wasOurs: boolean;
};

export function createContest(before: ImageId): Contest {
  return {
    before,
    ours: null,
    refusals: [],
    received: new Set(),
    isTroubled: false,
    isTooEarly: false,
    wasOurs: false,
  };
}

export function heard(contest: Contest, report: Report): void {
  if (report.type === "scanned") contest.ours = report.image;
  if (report.type === "rejected" || report.type === "aborted") contest.refusals.push(report.reason);
  if (report.type === "error") contest.refusals.push(report.code);
  if (report.type === "slow_clock" && report.isDoubted === true) contest.isTooEarly = true;
  if (report.type === "received") contest.received.add(report.machine);
  if ("hooks" in report && report.hooks?.after === "failed") contest.isTroubled = true;
}

/** Whether a server has said that something newer than ours has come: then the version before may be the winner, signed again. */
export function isOvertaken({ refusals, isTooEarly }: Contest): boolean {
  return !isTooEarly && refusals.some((each) => isConflict(each) && !isUndecided(each));
}

/** How things stood when a look at the servers began. */
export type Look = { readonly isOvertaken: boolean; readonly hasEnded: boolean; readonly mustSay: boolean };

/** While the upload runs, ours wins only when the servers that have it have also reported that. */
export function looked(contest: Contest, servers: readonly Surveyed[], look: Look): Settled {
  const { before, ours, received, isTroubled } = contest;
  if (ours === null) return { kind: "open" };
  const found = settled(servers, look.isOvertaken ? null : before, ours);
  if (found.kind === "superseded" && contest.wasOurs) return { ...found, isIn: true };
  if (found.kind !== "ours") return found;
  contest.wasOurs = true;
  const isReported = received.size >= servers.filter(({ holdings }) => holdings.length > 0).length;
  return look.hasEnded || (isReported && !isTroubled && !look.mustSay) ? found : { kind: "open" };
}

/** What becomes of a change whose upload has ended. */
export type Outcome =
  | { readonly kind: "made" }
  | { readonly kind: "redo" | "superseded"; readonly by: ImageId; readonly isIn?: true }
  | { readonly kind: "failed" };

/**
 * @param succeeded  by the rules of the upload, which ask each server where that is demanded
 * @param seen       what servers have, as far as it was looked at
 * @param mustSay    nothing counts but what servers say when they are asked themselves
 * @param left       how often the change may be made again
 */
export function outcomeOf(succeeded: boolean, seen: Settled, mustSay: boolean, left: number): Outcome {
  if (succeeded) return { kind: "made" };
  if (seen.kind === "superseded")
    return seen.isIn === true && !mustSay
      ? { kind: "made" }
      : { ...seen, kind: left > 0 ? "redo" : "superseded" };
  return { kind: seen.kind === "ours" && !mustSay ? "made" : "failed" };
}
