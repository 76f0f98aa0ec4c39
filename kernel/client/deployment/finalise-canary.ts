/**
 * Invalidates the pre-signed rollback once a canary rollout has finished.
 *
 * Listings expose the rollback's signature, so any host that saved it could later roll back the finished release. To
 * prevent that, we re-sign the new version with a timestamp just after the rollback's. Any newer upload still takes
 * precedence, so the signature cannot erase a conditional change, and does not consult the voters.
 */
import { annotationsOf } from "../../core/model/record.ts";
import { finalTimestampOf, ROLES } from "../../reconciliation/version-role.ts";
import type { RootName } from "../../storage/io/syscall-types.ts";
import { isConflict } from "../upload/replace-outcome.ts";
import type { UploaderState, UploadJob } from "../upload/uploader.ts";
import {
  currentTime,
  hasEnded,
  startTask,
  stopUpload,
  type UpdateRoutine,
  waitUntil,
} from "../update/routine.ts";

/**
 * How long to wait for other servers once one has accepted the signature. That server has stored it and will propagate
 * it.
 */
const PROPAGATION_WAIT_MS = 1_000;
/** The signature gets this much time even if the rollout has used up the command's deadline. */
const TIMEOUT_MS_MIN = 5_000;
const TIMEOUT_MS_MAX = 30_000;

/**
 * Returns the re-signing job for each finished rollout. These jobs have no canary plan, so every server would activate
 * the version immediately. A job is therefore created only if every canary server has reported, regardless of the
 * early-success rules.
 */
export function finalisationJobsOf(transfers: Readonly<UploaderState["transfers"]>): readonly UploadJob[] {
  return transfers.flatMap(
    ({ job: { path, record, inheritedExpiry, peers, down }, source, signed, receipts, finished }) => {
      const plan = signed?.canary;
      const image = source.index?.image;
      if (signed === null || image === undefined || finished?.ok !== true || !plan?.retreat) return [];
      if (!plan.steps.flat().every((machine) => receipts.has(machine))) return [];
      // The current time would supersede the jobs that started during the rollout.
      const timestamps = {
        signedAt: finalTimestampOf(signed),
        newest: signed.timestamp,
        startedAt: signed.timestamp,
      };
      // Re-sign only if the path still has this image, so that the new signature cannot override a newer version or a
      // rollback deployed in the meantime.
      return [
        {
          source: "" as RootName,
          known: image,
          path,
          mode: "replace",
          oldImage: image,
          ...timestamps,
          ...(peers && { peers }),
          ...(down && { down }),
          role: "finalise",
          inheritedExpiry: ROLES.finalise.expiry ? (record?.expires ?? inheritedExpiry) : undefined,
          record: annotationsOf({ environment: record?.environment }),
        } as const,
      ];
    },
  );
}

/**
 * Uploads one job of `finalisationJobsOf`. Returns true if the pre-signed rollback is no longer valid, because a server
 * has accepted the new signature or already has a newer version.
 */
export function* finaliseRollout(
  job: UploadJob,
  entryPoints: readonly string[],
  remainingMs: number,
): UpdateRoutine<boolean> {
  const deadlineMs = Math.min(TIMEOUT_MS_MAX, Math.max(TIMEOUT_MS_MIN, remainingMs));
  const seen = { isAccepted: false, isReplaced: false };
  const upload = yield* startTask("upload", {
    job,
    entryPoints,
    isSilent: true,
    // Servers already have the image, so their receipts arrive at once, and must not lead to an early success.
    rules: { confirm: null, earlyMs: deadlineMs, deadlineMs },
    onReport(report) {
      seen.isAccepted ||= report.type === "accepted";
      seen.isReplaced ||= report.type === "rejected" && isConflict(report.reason);
    },
  });
  yield* waitUntil(() => seen.isAccepted || hasEnded(upload));
  yield* waitUntil(() => hasEnded(upload), (yield* currentTime()) + PROPAGATION_WAIT_MS);
  yield* stopUpload(upload);
  return seen.isAccepted || seen.isReplaced;
}
