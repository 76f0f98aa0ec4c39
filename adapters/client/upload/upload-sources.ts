/** Uploads local directories, with their exclusions and executable bits. */
import { SOURCE_EMPTY, type UploadJob } from "../../../kernel/client/upload/uploader.ts";
import type { Storage } from "../../runtime/ports.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { Reporter } from "../report/reporter.ts";
import { excludingStorage, type ExclusionOptions } from "../local/source-exclusions.ts";
import { withExecutableBits } from "../local/executable-bits.ts";
import type { UploadSettings, Prompt } from "../settings.ts";
import { type ExecutableOptions, planUploadExecutables } from "./plan-executables.ts";
import { type UploadRunResult, runUpload } from "./run-upload.ts";

export type DeploySettings = UploadSettings &
  ExclusionOptions &
  ExecutableOptions & {
    readonly allowEmpty: boolean;
    /** Lets the user confirm that an empty source replaces a version with files. */
    readonly prompt?: Prompt | undefined;
    /** True if the client itself wrote the source, so that no ignore file applies. */
    readonly isStaged?: boolean;
  };

/**
 * Uploads local directories. Unless `allowEmpty` is set, an empty source replaces an image only after a check that no
 * files are lost unintentionally.
 */
export async function uploadSources(
  jobs: readonly UploadJob[],
  options: DeploySettings,
  keys: readonly SigningKey[],
  reporter: Reporter,
  wrap = (disk: Storage): Storage => disk,
): Promise<UploadRunResult> {
  const marker = await planUploadExecutables(jobs, options, reporter);
  if (!marker.ok) {
    reporter.error(marker.code, marker.detail);
    return { succeeded: false, sourceFailed: false };
  }
  const withExclusions =
    options.isStaged === true ? (disk: Storage) => disk : excludingStorage(options, reporter);
  const storage = (disk: Storage): Storage => wrap(withExecutableBits(withExclusions(disk), marker.value));
  const confirmedEmptySources = new Set<string>();
  for (;;) {
    let emptySource = null as string | null;
    const guardedJobs = jobs.map((job) =>
      job.mode !== "replace" || options.allowEmpty || confirmedEmptySources.has(job.source)
        ? job
        : { ...job, mustHaveFiles: true },
    );
    const result = await runUpload(
      guardedJobs,
      options,
      reporter.progressMs,
      keys,
      (report) => {
        if (report.type === "error" && report.code === SOURCE_EMPTY) emptySource = report.source;
        else reporter.report(report);
      },
      { storage },
    );
    if (emptySource === null) return result;
    const { checkEmptySource } = await import("./empty-source-guard.ts");
    const loss = await checkEmptySource(emptySource, jobs, options, reporter);
    if (loss !== null) return { succeeded: false, sourceFailed: loss.isKnown };
    confirmedEmptySources.add(emptySource);
  }
}
