/** Deploys local directories, at once or as a canary rollout. */
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import { type Result, okResult } from "../../../kernel/core/base/result.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { Reporter } from "../report/reporter.ts";
import type { CanaryStep } from "../../../kernel/client/survey/canary-groups.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import type { RetainOptions } from "./retain.ts";
import { createRetainHint } from "./retain-hint.ts";
import type { UploadRunResult } from "./run-upload.ts";
import { type DeploySettings, uploadSources } from "./upload-sources.ts";

/** Fails if the rollout cannot start. The reporter receives the errors of the uploads themselves. */
export async function deploy(
  settings: DeploySettings & {
    readonly uploads: readonly UploadJob[];
    readonly canary: readonly CanaryStep[] | null;
    /** The files that outlive their version, or null. It applies only to uploads that replace a version. */
    readonly retention: RetainOptions | null;
  },
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<Result<UploadRunResult, ClientErrorCode>> {
  const { uploads, canary, retention } = settings;
  const jobs =
    canary === null
      ? okResult(uploads)
      : await (await import("./canary.ts")).planCanaryRollout(settings, canary, keys, reporter);
  if (!jobs.ok) return jobs;
  if (retention !== null && uploads.some(({ mode }) => mode === "replace")) {
    const { deployRetaining } = await import("./retain.ts");
    return okResult(await deployRetaining(jobs.value, settings, retention, keys, reporter));
  }
  const hint = createRetainHint(uploads, settings, reporter);
  const run = await uploadSources(jobs.value, settings, keys, reporter, hint.observe);
  if (canary !== null)
    await (await import("./finalise-canary.ts")).finaliseCanaryRollouts(run, settings, keys, reporter);
  hint.finish(run.succeeded);
  return okResult(run);
}
