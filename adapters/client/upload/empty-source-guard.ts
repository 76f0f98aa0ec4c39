/**
 * Guards against deploying an empty source directory, which often results from a failed build.
 *
 * An empty source may replace an image that has files only with `--allow-empty` or after confirmation on the terminal.
 * The first upload to a path needs neither.
 */
import { fileCount } from "../../../kernel/core/index/accessors.ts";
import { type ClusterJob, type UploadJob, SOURCE_EMPTY } from "../../../kernel/client/upload/uploader.ts";
import { readSourceOf, readImage } from "../read/read-image.ts";
import { NO_TRUST } from "../trust/trusted-keys.ts";
import { quoted } from "../report/text-formatting.ts";
import type { Reporter } from "../report/reporter.ts";
import { pluralise } from "../../plural.ts";
import type { UploadSettings, Prompt } from "../settings.ts";
import { formatReadError } from "../read/read-errors.ts";
import { formatUploadName } from "../report/notices/upload-messages.ts";

const READ_TIMEOUT_MS = 30_000;

/**
 * Describes the files that an empty upload would delete. `isKnown` is false if the servers were unreachable or timed
 * out.
 */
type FileLoss = { readonly description: string; readonly isKnown: boolean };

/**
 * Reports and returns the first deletion that the user has not confirmed. Returns null if all uploads of this source
 * may proceed.
 */
export async function checkEmptySource(
  source: string,
  jobs: readonly UploadJob[],
  options: UploadSettings & { readonly prompt?: Prompt | undefined },
  reporter: Reporter,
): Promise<FileLoss | null> {
  for (const job of jobs.filter((each) => each.source === source && each.mode === "replace"))
    for (const cluster of options.clusters) {
      const loss = await findFileLoss(job, cluster, options);
      if (loss === null) continue;
      const problem = `${quoted(source)} has no files, but ${loss.description}`;
      if ((await options.prompt?.(`${problem}. Upload it anyway?`)) === true) continue;
      const message = `${problem}: nothing was uploaded; to upload it anyway, add --allow-empty`;
      reporter.error(SOURCE_EMPTY, message, { source, cluster: cluster.name, path: job.path });
      return loss;
    }
  return null;
}

/** Describes the files that an empty upload would delete in one cluster. Returns null if the destination has none. */
async function findFileLoss(
  { path }: UploadJob,
  cluster: ClusterJob,
  options: UploadSettings,
): Promise<FileLoss | null> {
  const currentRead = await readImage(
    path,
    { kind: "index" },
    readSourceOf(options, READ_TIMEOUT_MS, cluster),
    NO_TRUST,
  );
  const uploadName = formatUploadName({ cluster: cluster.name, path });
  if (currentRead.ok) {
    const files = fileCount(currentRead.index);
    return files === 0
      ? null
      : { description: `${uploadName} has ${pluralise(files, "file")}`, isKnown: true };
  }
  if (currentRead.code === "nothing_there") return null;
  const isKnown = currentRead.code !== "unreachable" && currentRead.code !== "deadline";
  return {
    description: `the client could not read the version that it would replace: ${formatReadError(uploadName, currentRead, options.access.diagnostics)}`,
    isKnown,
  };
}
