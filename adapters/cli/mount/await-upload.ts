/** Lets the mount process find out whether the upload of an interrupted commit reached the servers. */
import { setTimeout } from "node:timers/promises";
import { isServedByMajority } from "../../../kernel/client/upload/replace-outcome.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { UploadLog } from "../../mount/commit/upload-log.ts";
import { ClusterWatcher, type WatcherSettings } from "../../client/read/cluster-watcher.ts";
import { surveyCluster } from "../../client/read/read-image.ts";

const POLL_INTERVAL_MS = 1_000;
/**
 * How long to poll the servers for the uploaded image. A server that has received every block will have committed the
 * image within this time.
 */
const POLL_TIMEOUT_MS = 120_000;

/**
 * Polls the cluster and records when an uploaded image is live on a majority of the servers. The next commit cannot
 * always find that out itself, because another upload may have replaced the image by then.
 *
 * @param base the version on which the changes are based
 */
export async function recordUploadArrival(
  path: VPath,
  options: WatcherSettings,
  sent: UploadLog,
  base: ImageId,
  unmounted: AbortSignal,
): Promise<void> {
  if (!sent.hasAttempts(base)) return;
  const watcher = new ClusterWatcher(options);
  const connection = watcher.watch(path, {}, unmounted); // Keeps the connection open between the queries.
  try {
    for (const deadline = performance.now() + POLL_TIMEOUT_MS; performance.now() < deadline;) {
      if (unmounted.aborted || !sent.hasAttempts(base)) return;
      // Ignore key errors here, because the next commit reports them.
      const image = (await watcher.query(path, unmounted).catch(() => null))?.report.version?.image;
      if (image !== undefined && sent.has(base, image)) {
        const servers = await surveyCluster(path, { ...options, deadlineMs: POLL_TIMEOUT_MS }).catch(
          () => [],
        );
        if (isServedByMajority(servers, image)) return sent.markArrived(base, image);
      }
      await setTimeout(POLL_INTERVAL_MS, undefined, { signal: unmounted }).catch(() => {});
    }
  } finally {
    connection.end();
  }
}
