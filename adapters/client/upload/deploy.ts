/** Deploys local directories, at once or as a canary rollout. */
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import { type Result, okResult } from "../../../kernel/core/base/result.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { Reporter } from "../report/reporter.ts";
import type { CanaryStep } from "../../../kernel/client/survey/canary-groups.ts";
import { annotationsOf } from "../../../kernel/core/model/record.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import type { RetainOptions } from "./retain.ts";
import { createRetainHint } from "./retain-hint.ts";
import type { UploadRunResult } from "./run-upload.ts";
import { type DeploySettings, uploadSources } from "./upload-sources.ts";
import { type ExpiryOptions, completeRecord, reportRecord } from "./deployment-record.ts";

type DeployCommand = DeploySettings &
  ExpiryOptions & {
    readonly uploads: readonly UploadJob[];
    readonly canary: readonly CanaryStep[] | null;
    /** The files that outlive their version, or null. It applies only to uploads that replace a version. */
    readonly retention: RetainOptions | null;
    /** False if the record must not name the Git commit of the project. */
    readonly git?: boolean;
  };

/** Fails if the deployment cannot start. The reporter receives the errors of the uploads themselves. */
export async function deploy(
  command: DeployCommand,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<Result<UploadRunResult, ClientErrorCode>> {
  const { project, canary } = command;
  const readsGit =
    project !== undefined &&
    (command.git ?? true) &&
    project.git !== false &&
    command.record?.meta?.["commit"] === undefined;
  const meta = readsGit
    ? await (await import("../project/git-metadata.ts")).readGitMetadata(project.directory)
    : {};
  const record = await completeRecord(command, annotationsOf({ meta }), reporter);
  if (!record.ok) return record;
  const settings = { ...command, record: record.value };
  const jobs =
    canary === null
      ? okResult(command.uploads)
      : await (await import("./canary.ts")).planCanaryRollout(settings, canary, keys, reporter);
  if (!jobs.ok) return jobs;
  const run = await runJobs(jobs.value, settings, keys, reporter);
  reportRecord(run, record.value, reporter);
  return okResult(run);
}

async function runJobs(
  jobs: readonly UploadJob[],
  settings: DeployCommand,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<UploadRunResult> {
  const { uploads, canary, retention } = settings;
  if (retention !== null && uploads.some(({ mode }) => mode === "replace")) {
    const { deployRetaining } = await import("./retain.ts");
    return deployRetaining(jobs, settings, retention, keys, reporter);
  }
  const hint = createRetainHint(uploads, settings, reporter);
  const run = await uploadSources(jobs, settings, keys, reporter, hint.observe);
  if (canary !== null)
    await (await import("./finalise-canary.ts")).finaliseCanaryRollouts(run, settings, keys, reporter);
  hint.finish(run.succeeded);
  return run;
}
