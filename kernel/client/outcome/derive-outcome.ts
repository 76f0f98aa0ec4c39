/**
 * Derives the outcome of a finished upload: what is live where, how it ended, and whether it can still go live. Every
 * command and output format renders this one result.
 *
 * A receipt shows only that a server had the version at some time, so the survey that follows a failure overrides it.
 * Surveyed versions are matched by timestamp, because an earlier deployment of the same image may have ended differently.
 */
import { ATTEMPTS_BY_DISK_ERROR } from "../../boundary/disk-reports.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import type { ImageId } from "../../core/model/ids.ts";
import { releaseIdOf } from "../../core/model/release.ts";
import { rollbackTimestampOf } from "../../reconciliation/version-role.ts";
import { hasSucceeded, servedImageOf } from "../survey/release-history.ts";
import type { SurveyedServer } from "../survey/state.ts";
import { isConflict } from "../upload/replace-outcome.ts";
import { CANARY_FAILED, hookFailuresOf, rejectionsOf, REMOVED, SUPERSEDED, TAKEN_BACK } from "./failures.ts";
import { restorationFaultsOf } from "./restoration.ts";
import { isSameServer, type NamedServer, serverAt } from "./server-identity.ts";
import { holderCount, type UploadRecord } from "./upload-record.ts";
import { buildIdOf, type BuildIds } from "../deployment/build-ids.ts";
import { containsBuild, lineageOf } from "../deployment/lineage.ts";

export type Outcome = {
  /** The version that the outcome concerns, and the one that a failed canary restores. */
  readonly image: ImageId;
  readonly fallback: ImageId | null;
  readonly state:
    | "deployed"
    | "skipped"
    | "partial"
    | "pending"
    | "cancelled"
    | "superseded"
    | "not_deployed";
  /** The live image of each server. Servers whose state is unknown are absent. */
  readonly live: readonly { readonly server: NamedServer; readonly image: ImageId | null }[];
  /** The servers that serve the upload. */
  readonly serving: readonly NamedServer[];
  /** A later image that is live and contains the uploaded build: a change to its files, or the first step of `retain`. */
  readonly containedIn: ImageId | null;
  /** True if a server that does not serve the version yet may activate it without another command. */
  readonly mayGoLive: boolean;
  /** The servers that are known to keep trying. */
  readonly retrying: readonly NamedServer[];
  /** A newer version that is in flight, so that `live` is about to change. */
  readonly arriving: ImageId | null;
  /** True while the servers are expected to leave a cancelled or superseded version shortly. */
  readonly isReverting: boolean;
};

export function deriveOutcome(upload: UploadRecord): Outcome {
  const { image, finished, holders, survey } = upload;
  const receipts = holders.map((server) => ({ server, image }));
  const change = finished?.outcome?.kind;
  const fallback = finished?.offer?.canary?.retreat?.image ?? null;
  if (finished?.ok === true) {
    const isHeld = holderCount(upload) > 0;
    const state = isHeld || change === "made" ? "deployed" : "skipped";
    const mayGoLive = isHeld && upload.missing.length > 0;
    return {
      image,
      fallback,
      state,
      live: receipts,
      serving: holders,
      containedIn: null,
      mayGoLive,
      retrying: [],
      arriving: null,
      isReverting: false,
    };
  }
  const members = survey.filter(({ isConfigured }) => isConfigured !== false);
  const responding = members.filter(({ answered }) => answered);
  const rejections = rejectionsOf(upload);
  const wasAccepted = upload.accepted.length + holderCount(upload) > 0;
  const newer = wasAccepted ? newerVersionsOf(upload, responding) : [];
  const isRepeated = newer[0]?.image === image; // Another command has deployed the same image since.
  const isRemoved = wasAccepted && rejections.some(({ reason }) => REMOVED.includes(reason));
  const ending = isRepeated ? null : isRemoved || upload.isUndone ? "cancelled" : findEnding(upload, newer);
  const live = [
    ...responding.map((server) => ({ server, image: servedImageOf(server) })),
    ...receipts.filter(
      ({ server }) => ending === null && !responding.some((each) => isSameServer(each, server)),
    ),
  ];
  const isLive =
    wasAccepted &&
    (live.length === 0
      ? ending === null && holderCount(upload) > 0
      : live.some((each) => each.image === image));

  // A server still lists a download while it stores the verdict of its `check` hook.
  const refusing = responding.filter(
    ({ refused }) =>
      !isRepeated && refused?.image === image && refused.timestamp === finished?.offer?.timestamp,
  );
  // A server retries after a disk error. It also fetches any version that a peer serves, unless it refuses that version.
  const isWilling = (server: NamedServer): boolean =>
    !live.some((each) => each.image === image && isSameServer(each.server, server)) &&
    !refusing.some((each) => isSameServer(each, server)) &&
    rejections.every((each) => !isSameServer(each.server, server) || isRepeated || isTemporary(each.reason));
  // A server supplies no blocks of a version that it has rejected, so a download that has no other source will abort.
  const hasNoSupplier = isRejectedByCheck(upload) && responding.length === members.length;
  const hasDownload = ({ holdings }: SurveyedServer): boolean =>
    holdings.some(
      (each) =>
        each.state === "downloading" && each.image === image && !(hasNoSupplier && each.hasSource === false),
    );
  const canSpread = isLive || responding.some((each) => hasDownload(each) && isWilling(each));
  const retrying = canSpread ? (members.length > 0 ? members : upload.missing).filter(isWilling) : [];
  // A server may have accepted the upload even if its response was lost.
  const isUnobserved =
    upload.accepted.some(
      (address) =>
        !responding.some(({ addresses }) => addresses.includes(address)) && isWilling(serverAt(address)),
    ) ||
    (finished?.offer !== undefined && !wasAccepted && finished.why !== "rejected");
  // A newer version that is live nowhere yet may still be refused.
  const mayResume = ending === "superseded" && isLive && newer.every((each) => each.isArriving);
  const isOver = (ending !== null && !mayResume) || change === "not_made";
  const mayGoLive = !isOver && (retrying.length > 0 || isUnobserved || upload.isOutcomeUnknown);

  const state = ending ?? (isLive ? "partial" : mayGoLive ? "pending" : "not_deployed");
  const arriving = newer.find((each) => each.isArriving && each.image !== image)?.image ?? null;
  const hasSuccessor = newer.length > 0 || (fallback ?? image) !== image;
  return {
    image,
    fallback,
    state,
    live,
    serving: live.flatMap((each) => (each.image === image ? each.server : [])),
    containedIn: ending === "superseded" ? findContainingImage(upload, responding) : null,
    mayGoLive,
    retrying: isOver || mayResume || finished?.why === "canary_left" ? [] : retrying,
    arriving,
    isReverting:
      ending !== null &&
      (hasSuccessor || isRemoved) &&
      (isLive || (ending === "cancelled" && arriving !== null)),
  };
}

/**
 * Returns the outcome as people see it, with the IDs of builds in place of images. If the upload only added the assets of
 * a build, it describes that build, which no server has received.
 */
export function deriveBuildOutcome(upload: UploadRecord, builds: BuildIds): Outcome {
  const outcome = deriveOutcome(upload);
  const idOf = (image: ImageId | null): ImageId | null => image && buildIdOf(builds, image);
  const live = outcome.live.map(({ server, image }) => ({ server, image: idOf(image) }));
  const arriving = idOf(outcome.arriving);
  const named = {
    ...outcome,
    image: buildIdOf(builds, outcome.image),
    fallback: idOf(outcome.fallback),
    containedIn: idOf(outcome.containedIn),
    live,
    arriving: live.every(({ image }) => image === arriving) ? null : arriving,
  };
  if (upload.assetsOf === undefined) return named;
  const state = hasEnded(outcome) ? outcome.state : "not_deployed";
  return { ...named, image: upload.assetsOf, state, serving: [], mayGoLive: false, retrying: [] };
}

/**
 * Returns true while the outcome is about to change by itself: the servers are reverting, or one has rejected the version
 * and others have yet to run their `check` hook, which usually agrees.
 *
 * @param isFirstSurvey true if blocks may still be in flight to a server that has just lost its sources
 */
export function isSettling(upload: UploadRecord, isFirstSurvey = false): boolean {
  const outcome = deriveOutcome(upload);
  const isChecking = ({ holdings }: SurveyedServer): boolean =>
    holdings.some(
      ({ image, state, hasSource, hold }) =>
        image === upload.image &&
        state === "downloading" &&
        (isFirstSurvey || hasSource !== false) &&
        (hold?.waitsFor.length ?? 0) === 0,
    );
  const stuck = restorationFaultsOf(upload).filter(({ kind }) => kind === "check_rejected");
  const isStuck =
    stuck.length > 0 &&
    outcome.serving.every((each) => stuck.some(({ server }) => isSameServer(server, each)));
  return (
    (outcome.isReverting && !isStuck) ||
    (isRejectedByCheck(upload) && !hasEnded(outcome) && upload.survey.some(isChecking))
  );
}

/** Returns the reason codes with which servers merely report a cancellation, or a later version that contains the build. */
export function consequencesOf({ state, containedIn }: Outcome): readonly string[] {
  if (containedIn !== null) return SUPERSEDED;
  return state === "cancelled" ? [CANARY_FAILED, TAKEN_BACK, ...SUPERSEDED] : [];
}

/** Returns true if a conditional change has no verdict from the voters, and may go live, but no majority serves it yet. */
export function isChangeUndecided(
  { isOutcomeUnknown, survey }: UploadRecord,
  { mayGoLive, serving }: Outcome,
): boolean {
  const hasMajority = survey.length > 0 && 2 * serving.length > survey.length;
  return isOutcomeUnknown && mayGoLive && !hasMajority;
}

/**
 * Chooses the command that recovers from a failed hook. A live version that has passed the hook before needs a `retry`, because
 * the cause may lie outside it. Any other live version needs a `rollback`, if a server keeps an earlier build.
 */
export function chooseHookRecovery(upload: UploadRecord, outcome: Outcome): "retry" | "rollback" | "repeat" {
  if (outcome.state !== "partial") return "repeat";
  const versions = upload.survey.flatMap((server) => server.versions ?? []);
  const hasPassedBefore =
    upload.finished?.isSignedAgain === true
      ? hasSucceeded(upload.survey, upload.image)
      : versions.some(({ image, afterPassed }) => image === upload.image && afterPassed);
  if (hasPassedBefore) return "retry";
  return versions.some((each) => !each.isTakenBack && releaseIdOf(each) !== outcome.image)
    ? "rollback"
    : "repeat";
}

export function hasEnded({ state }: Outcome): boolean {
  return state === "cancelled" || state === "superseded";
}

function findContainingImage(
  { image, assetsOf }: UploadRecord,
  servers: readonly SurveyedServer[],
): ImageId | null {
  const lineage = lineageOf(servers);
  const current = lineage.releases.versions.find(({ isPresent }) => isPresent)?.image;
  if (current === undefined || current === image || assetsOf !== undefined) return null;
  return containsBuild(lineage, current, new Set([buildIdOf(lineage.builds, image)])) === "yes"
    ? current
    : null;
}

function isRejectedByCheck(upload: UploadRecord): boolean {
  return hookFailuresOf(upload).some(({ event }) => event === "check");
}

function isTemporary(reason: string): boolean {
  return (
    Object.hasOwn(ATTEMPTS_BY_DISK_ERROR, reason) || ["disk_full", "busy", "not_running"].includes(reason)
  );
}

type NewerVersion = { readonly image: ImageId; readonly timestamp: number; readonly isArriving: boolean };

/** Returns the versions that the servers serve or download with a later signature, newest first. */
function newerVersionsOf(
  { finished }: UploadRecord,
  servers: readonly SurveyedServer[],
): readonly NewerVersion[] {
  return servers
    .flatMap((server) =>
      server.holdings.map((each) => ({
        image: each.image,
        timestamp: parseRfc3339(each.since) ?? 0,
        isArriving: each.image !== servedImageOf(server),
      })),
    )
    .filter((each) => each.timestamp > (finished?.offer?.timestamp ?? Infinity))
    .toSorted((a, b) => b.timestamp - a.timestamp);
}

/** Determines whether a rollback or a newer version has ended the upload for the whole cluster. */
function findEnding(upload: UploadRecord, newer: readonly NewerVersion[]): "cancelled" | "superseded" | null {
  const { offer, outcome } = upload.finished ?? {};
  const rejections = rejectionsOf(upload);
  const hasReason = (...codes: readonly string[]): boolean =>
    rejections.some(({ reason }) => codes.includes(reason));
  // A failure in the last step cancels nothing, and the plan does not list those servers.
  const failed = [
    ...hookFailuresOf(upload),
    ...rejections.filter(
      ({ reason, server }) => !isConflict(reason) && upload.abortReports.has(server.machine ?? ""),
    ),
  ];
  const isCancelled =
    hasReason(CANARY_FAILED, TAKEN_BACK) ||
    newer.some((each) => each.timestamp === rollbackTimestampOf({ timestamp: offer?.timestamp ?? 0 })) ||
    offer?.canary?.steps.flat().some((machine) => failed.some(({ server }) => server.machine === machine)) ===
      true;
  if (isCancelled) return "cancelled";
  return newer.length > 0 || outcome?.kind === "superseded" || hasReason(...SUPERSEDED) ? "superseded" : null;
}
