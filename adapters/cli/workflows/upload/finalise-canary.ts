/**
 * Invalidates the pre-signed rollback once a canary rollout has finished.
 *
 * Listings expose the rollback's signature, so any host that saved it could later roll back the finished release. To
 * prevent that, we re-sign the new version with a timestamp just after the rollback's. Any newer upload still takes
 * precedence.
 */
import { RELEASE_END_OFFSET_MS } from "../../../../kernel/client/survey/release-history.ts";
import { isConflict } from "../../../../kernel/client/upload/replace-outcome.ts";
import type { UploaderState, UploadJob } from "../../../../kernel/client/upload/uploader.ts";
import type { UploaderReport } from "../../../../kernel/boundary/upload-events.ts";
import type { RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import { AgentRefused, type SigningKey } from "../../../crypto/ssh-keys/private-keys.ts";
import { jsonObject } from "../../output/json/json-schema.ts";
import { printable } from "../../output/text-formatting.ts";
import type { Reporter } from "../../output/reporter.ts";
import type { ClusterOptions } from "../../args/options.ts";
import { type UploadRunResult, runUpload } from "./run-upload.ts";

/**
 * Timeout for re-signing the version after a canary rollout. It equals the default time that an upload waits for all
 * servers.
 */
const DEADLINE_MS = 30_000;
/**
 * How long to wait for other servers once one has accepted the signature. That server has stored it and will propagate
 * it.
 */
const PROPAGATION_WAIT_MS = 1_000;

/**
 * Returns the re-signing job for each finished rollout. These jobs have no canary plan, so every server would activate
 * the version immediately. A job is therefore created only if every canary server has reported, regardless of the
 * early-success rules.
 */
export function finalisationJobsOf(transfers: Readonly<UploaderState["transfers"]>): readonly UploadJob[] {
  return transfers.flatMap(({ job: { path }, source, signed, receipts, finished }) => {
    const plan = signed?.canary;
    const image = source.index?.image;
    if (signed === null || image === undefined || finished?.ok !== true || !plan?.retreat) return [];
    if (!plan.steps.flat().every((machine) => receipts.has(machine))) return [];
    const timestamps = { signedAt: signed.timestamp + RELEASE_END_OFFSET_MS, newest: signed.timestamp };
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
      } as const,
    ];
  });
}

/**
 * Re-signs the version of each finished canary rollout, which invalidates its pre-signed rollback. A failure is only a
 * warning, because the servers already have the version.
 */
export async function finaliseCanaryRollouts(
  { transfers = [] }: UploadRunResult,
  options: ClusterOptions,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<void> {
  // Disable early success. Servers already have the image, so their receipts arrive at once and prove nothing about the
  // new signature.
  const uploadOptions = { ...options, confirm: null, earlyMs: DEADLINE_MS, deadlineMs: DEADLINE_MS };
  for (const job of finalisationJobsOf(transfers)) {
    let isFinalised = false;
    const stop = new AbortController();
    const onReport = (report: UploaderReport): void => {
      if (report.type === "accepted") setTimeout(() => stop.abort(), PROPAGATION_WAIT_MS).unref();
      isFinalised ||= report.type === "accepted" || (report.type === "rejected" && isConflict(report.reason));
    };
    await runUpload([job], uploadOptions, DEADLINE_MS, keys, onReport, { stop: stop.signal }).catch(
      (error: unknown) => {
        if (!(error instanceof AgentRefused)) throw error;
      },
    );
    if (isFinalised) continue;
    const problem = `${printable(job.path)}: the rollout finished, but the version could not be re-signed, so its pre-signed rollback is still valid`;
    const message = `warning: ${problem}; deploy the same version again without --canary`;
    reporter.note(message, jsonObject("warning", { reason: "way_back_valid", message, path: job.path }));
  }
}
