/**
 * The rules for the outcome of a conditional replace that races with another one, without a reservation.
 *
 * Each server accepts whichever replace arrives first, and the cluster then converges on the greater version. A
 * rejection therefore does not mean that we lost, nor an acceptance that we won. Only the version on which the servers
 * converge decides.
 */
import type { Address, ImageId, MachineId } from "../../core/model/ids.ts";
import type { UnguardedReason } from "../../core/model/votes.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import { differencesBetween } from "../../core/index/trees/difference.ts";
import type { UploaderReport } from "../../boundary/upload-events.ts";
import { readableAddressesOf, type SurveyedServer } from "../survey/survey.ts";
import type { UploadTransfer } from "./state.ts";

export type ReplaceConvergence =
  | { readonly kind: "open" } // the servers disagree, or still have the old image
  | { readonly kind: "ours" }
  /** A competing image won. `isIn` is true if that image was built on top of ours and so contains our change. */
  | { readonly kind: "superseded"; readonly by: ImageId; readonly isIn?: true };

/**
 * Returns the version on which the servers have converged, if any.
 *
 * Our image wins only if a majority of the servers have it. Otherwise the rest could converge on a different change to
 * the same base version, and ours would be lost.
 *
 * @param before the image that we are replacing, or null if a server has reported a version newer than ours
 */
export function checkConvergence(
  servers: readonly SurveyedServer[],
  before: ImageId | null,
  ours: ImageId,
): ReplaceConvergence {
  const holdings = servers.flatMap((each) => each.holdings);
  const [first] = holdings;
  if (first === undefined || first.image === before) return { kind: "open" };
  if (!holdings.every(({ image, state }) => image === first.image && state === "complete"))
    return { kind: "open" };
  if (first.image !== ours) return { kind: "superseded", by: first.image };
  return { kind: isServedByMajority(servers, ours) ? "ours" : "open" };
}

/** Returns true if a majority of the servers serve the image. Unresponsive servers count as not having it. */
export function isServedByMajority(servers: readonly SurveyedServer[], wanted: ImageId): boolean {
  return holdsForMajority(servers, (each) => servesImage(each, (image) => image === wanted));
}

/**
 * Returns the servers that have replaced `before`, but only if they are at least half of the cluster. A lagging server
 * would still accept a change that is based on `before`.
 */
export function serversThatReplaced(servers: readonly SurveyedServer[], before: ImageId): readonly Address[] {
  const hasOther = (each: SurveyedServer): boolean => servesImage(each, (image) => image !== before);
  const ahead = servers.filter(hasOther);
  return 2 * ahead.length >= countConfigured(servers) ? readableAddressesOf(ahead) : [];
}

/** Returns true if the image is in the history of a majority of the servers. If not, a later upload may have missed it. */
export function wasServedByMajority(servers: readonly SurveyedServer[], wanted: ImageId): boolean {
  return holdsForMajority(servers, (each) => listsImage(each, wanted));
}

/** Returns true if a majority of the servers serve the image, have served it, or have sent a receipt for it. */
export function hasReachedMajority(
  servers: readonly SurveyedServer[],
  wanted: ImageId,
  receipts: ReadonlySet<string>,
): boolean {
  return holdsForMajority(
    servers,
    (each) =>
      receipts.has(each.machine ?? "") ||
      listsImage(each, wanted) ||
      servesImage(each, (image) => image === wanted),
  );
}

/** One of two servers counts as a majority, so that such a cluster works while one server is down. */
export function isMajority(count: number, total: number): boolean {
  return count > 0 && (2 * count > total || total === 2);
}

function listsImage({ versions }: SurveyedServer, wanted: ImageId): boolean {
  return versions?.some(({ image }) => image === wanted) === true;
}

function servesImage({ holdings }: SurveyedServer, matches: (image: ImageId) => boolean): boolean {
  return holdings.some(
    ({ image, state, isVerifying }) => state === "complete" && !isVerifying && matches(image),
  );
}

function holdsForMajority(
  servers: readonly SurveyedServer[],
  counts: (server: SurveyedServer) => boolean,
): boolean {
  return isMajority(servers.filter(counts).length, countConfigured(servers));
}

function countConfigured(servers: readonly SurveyedServer[]): number {
  return servers.filter(({ isConfigured }) => isConfigured !== false).length;
}

/** Returns true if a later tree already contains all of our changes, so that they must not be applied again. */
export function containsChange(before: IndexBody, ours: IndexBody, later: IndexBody): boolean {
  const changed = new Set(differencesBetween(before, ours).map(({ path }) => path));
  return changed.size > 0 && !differencesBetween(ours, later).some(({ path }) => changed.has(path));
}

/**
 * Rejection reasons that indicate a concurrent replace. The value is true if our version may still win on that server.
 */
const CONFLICTS: ReadonlyMap<string, boolean> = new Map([
  ["replace_doesnt_match_index", true],
  ["already_uploading_different_version", true],
  ["older_than_present", false],
  ["superseded_by_newer", false],
]);

export function isConflict(reason: string): boolean {
  return CONFLICTS.has(reason);
}

/** Returns the reason code of every server that has rejected the upload or aborted its download. */
export function rejectionReasonsOf({
  aborted,
  servers,
}: Pick<UploadTransfer, "aborted" | "servers">): readonly string[] {
  return [...aborted.values(), ...[...servers.values()].flatMap(({ rejection }) => rejection?.reason ?? [])];
}

/** Returns true if a server that rejected our version for this reason may still adopt it when the cluster converges. */
export function isUndecidedConflict(reason: string): boolean {
  return CONFLICTS.get(reason) === true;
}

/**
 * Returns true if the upload failed only because of concurrent replaces, so that the winner is still to be determined.
 */
export function areAllConflicts(refusals: readonly string[]): boolean {
  return refusals.length > 0 && refusals.every(isConflict);
}

/** The client's knowledge of a conditional replace, collected from upload reports and from polling the servers. */
export type ReplaceAttempt = {
  readonly before: ImageId;
  /** Our image ID, or null until the scan has computed it. */
  ours: ImageId | null;
  /** The reason codes of rejections, aborted downloads and client errors. */
  readonly refusals: string[];
  readonly received: Set<MachineId>;
  /** True if the `after` hook failed for our version on any server. */
  hasHookFailed: boolean;
  /**
   * True if our timestamp is older than that of the existing version, so rejections do not indicate a concurrent
   * change.
   */
  isTooEarly: boolean;
  /** True once a poll has found that the servers converged on our image. */
  wasOurs: boolean;
  /** Why the upload has no reservation, or null while it has the guarantee. */
  unguarded: UnguardedReason | null;
  /** The first server that accepted the upload. */
  entry: Address | null;
  finished: Extract<UploaderReport, { type: "finished" }> | null;
};

export function createReplaceAttempt(before: ImageId): ReplaceAttempt {
  return {
    before,
    ours: null,
    refusals: [],
    received: new Set(),
    hasHookFailed: false,
    isTooEarly: false,
    wasOurs: false,
    unguarded: null,
    entry: null,
    finished: null,
  };
}

export function recordReplaceReport(attempt: ReplaceAttempt, report: UploaderReport): void {
  if (report.type === "scanned") attempt.ours = report.image;
  if (report.type === "rejected" || report.type === "aborted") attempt.refusals.push(report.reason);
  if (report.type === "unguarded") attempt.unguarded = report.reason;
  if (report.type === "accepted") attempt.entry ??= report.host;
  if (report.type === "finished") attempt.finished = report;
  if (report.type === "error") attempt.refusals.push(report.code);
  if (report.type === "slow_clock" && report.isDoubted === true) attempt.isTooEarly = true;
  if (report.type === "received") attempt.received.add(report.machine);
  if ("hooks" in report && report.hooks?.after === "failed") attempt.hasHookFailed = true;
}

/**
 * Returns true if a server reported a version newer than ours. The winner may then be the old image with a newer
 * signature.
 */
export function hasSeenNewerVersion({ refusals, isTooEarly }: ReplaceAttempt): boolean {
  return !isTooEarly && refusals.some((each) => isConflict(each) && !isUndecidedConflict(each));
}

/**
 * The upload's state when a poll of the servers began. `mustSay` means that servers must confirm the image directly.
 */
export type ReplacePollContext = {
  readonly isOvertaken: boolean;
  readonly hasEnded: boolean;
  readonly mustSay: boolean;
};

/**
 * Decides from a poll of the servers whether our replace has won. While the upload is running, it has won only once
 * every server that has our image has sent a receipt.
 */
export function evaluateReplacePoll(
  attempt: ReplaceAttempt,
  servers: readonly SurveyedServer[],
  context: ReplacePollContext,
): ReplaceConvergence {
  const { before, ours, received, hasHookFailed } = attempt;
  if (ours === null) return { kind: "open" };
  const found = checkConvergence(servers, context.isOvertaken ? null : before, ours);
  if (found.kind === "superseded" && attempt.wasOurs) return { ...found, isIn: true };
  if (found.kind !== "ours") return found;
  attempt.wasOurs = true;
  const isReported = received.size >= servers.filter(({ holdings }) => holdings.length > 0).length;
  return context.hasEnded || (isReported && !hasHookFailed && !context.mustSay) ? found : { kind: "open" };
}

/** The final outcome of a change after its upload has ended. */
export type ReplaceOutcome =
  | { readonly kind: "made" }
  | { readonly kind: "redo" | "superseded"; readonly by: ImageId; readonly isIn?: true }
  /** `isAbsent` is set if the change is known not to have taken effect. */
  | { readonly kind: "failed"; readonly isAbsent?: true };

/**
 * Decides whether a change succeeded, failed, or should be redone on top of the winning version.
 *
 * @param succeeded whether the upload met its own success rules, including any required confirmations
 * @param convergence the result of the latest poll of the servers
 * @param requiresConfirmation true if polling results are not enough for success, as with `--confirm`
 * @param redosLeft the number of redo attempts that remain
 */
export function decideReplaceOutcome(
  succeeded: boolean,
  convergence: ReplaceConvergence,
  requiresConfirmation: boolean,
  redosLeft: number,
): ReplaceOutcome {
  if (succeeded) return { kind: "made" };
  if (convergence.kind === "superseded")
    return convergence.isIn === true && !requiresConfirmation
      ? { kind: "made" }
      : { ...convergence, kind: redosLeft > 0 ? "redo" : "superseded" };
  return { kind: convergence.kind === "ours" && !requiresConfirmation ? "made" : "failed" };
}
