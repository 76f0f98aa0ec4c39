/** Describes how many bytes an upload needed, so that users see what compression and deltas have saved. */
import type { UploadStatus } from "../../../client/report/upload-state.ts";
import { formatBytes } from "../../../client/report/text-formatting.ts";

/** For a smaller change, the index is most of the traffic, and the comparison would only confuse. */
const CHANGED_BYTES_MIN = 4_096;

/** Returns text such as "49 MiB of 64 MiB changed, 210 KiB sent", or null if the change is too small to matter. */
export function describeTraffic({ bytesTotal, changedBytes, sentBytes }: UploadStatus): string | null {
  if (changedBytes < CHANGED_BYTES_MIN) return null;
  return `${formatBytes(changedBytes)} of ${formatBytes(bytesTotal)} changed, ${formatBytes(sentBytes)} sent`;
}
