/** Runs the final signature of a canary rollout (`kernel/client/deployment/finalise-canary.ts`), and reports a failure. */
import { finalisationJobsOf, finaliseRollout } from "../../../kernel/client/deployment/finalise-canary.ts";
import { AgentRefused, type SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { jsonObject } from "../report/json-schema.ts";
import { printable } from "../report/text-formatting.ts";
import type { Reporter } from "../report/reporter.ts";
import { entryPointsOf, uploadPerformer } from "../update/cluster-tasks.ts";
import { runUpdateRoutine } from "../update/run-routine.ts";
import type { UploadSettings } from "../settings.ts";
import type { UploadRunResult } from "./run-upload.ts";

/** Timeout for re-signing. It equals the default time that an upload waits for all servers. */
const DEADLINE_MS = 30_000;

/**
 * Re-signs the version of each finished canary rollout, which invalidates its pre-signed rollback. A failure is only a
 * warning, because the servers already have the version.
 */
export async function finaliseCanaryRollouts(
  { transfers = [] }: UploadRunResult,
  options: UploadSettings,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<void> {
  // Disable early success. Servers already have the image, so their receipts arrive at once and prove nothing about the
  // new signature.
  const uploadOptions = { ...options, confirm: null, earlyMs: DEADLINE_MS, deadlineMs: DEADLINE_MS };
  const upload = uploadPerformer(uploadOptions, { keys, progressMs: DEADLINE_MS });
  for (const job of finalisationJobsOf(transfers)) {
    const isFinalised = await runUpdateRoutine(finaliseRollout(job, entryPointsOf(options)), {
      upload,
    }).catch((error: unknown) => {
      if (!(error instanceof AgentRefused)) throw error;
      return false;
    });
    if (isFinalised) continue;
    const problem = `${printable(job.path)}: the rollout finished, but the version could not be re-signed, so its pre-signed rollback may still be valid`;
    const message = `warning: ${problem}; unless the path was deployed again meanwhile, deploy the same version again without --canary`;
    reporter.note(message, jsonObject("warning", { reason: "way_back_valid", message, path: job.path }));
  }
}
