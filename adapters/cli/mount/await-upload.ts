/** Lets the mount process find out whether the upload of an interrupted commit reached the servers. */
import { setTimeout } from "node:timers/promises";
import { isServedByMajority } from "../../../kernel/client/upload/replace-outcome.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { UploadLog } from "../../mount/commit/upload-log.ts";
import { type VersionPollOptions, createVersionPoller } from "../../client/read/poll-version.ts";
import { surveyCluster } from "../../client/read/read-image.ts";

const POLL_INTERVAL_MS = 1_000;
/**
 * How long to poll the servers for the uploaded image. A server that has received every block will have committed the
 * image within this time.
 */
const POLL_TIMEOUT_MS = 120_000;
const NO_RESPONSE = { kind: "silent" } as const;

/**
 * Polls the cluster and records when an uploaded image is live on a majority of the servers. The next commit cannot
 * always find that out itself, because another upload may have replaced the image by then.
 *
 * @param base the version on which the changes are based
 */
export async function recordUploadArrival(
  path: VPath,
  options: VersionPollOptions,
  sent: UploadLog,
  base: ImageId,
  unmounted: AbortSignal,
): Promise<void> {
  if (!sent.hasAttempts(base)) return;
  const { poll } = createVersionPoller(path, options);
  for (const deadline = performance.now() + POLL_TIMEOUT_MS; performance.now() < deadline; ) {
    if (unmounted.aborted || !sent.hasAttempts(base)) return;
    const response = await poll().catch(() => NO_RESPONSE); // Ignore key errors here, because the next commit reports them.
    if (response.kind === "version" && sent.has(base, response.version.image)) {
      const { image } = response.version;
      const servers = await surveyCluster(path, { ...options, deadlineMs: POLL_TIMEOUT_MS }).catch(() => []);
      if (isServedByMajority(servers, image)) return sent.markArrived(base, image);
    }
    await setTimeout(POLL_INTERVAL_MS, undefined, { signal: unmounted }).catch(() => {});
  }
}
