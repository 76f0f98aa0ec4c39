/**
 * Retry backoff for images that were aborted or that the disk rejected. Peers keep offering such an image, so without a
 * backoff it would be downloaded again immediately. A newer signature bypasses the backoff, because the user may have
 * fixed the cause.
 */
import { UNSTORABLE_NAME_CODES } from "../../../block-scheduling/download.ts";
import type { Download } from "../../../block-scheduling/download-state.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import type { MonoMs, Now, VPath } from "../../../core/model/ids.ts";
import type { DownloadsState } from "./downloads.ts";

const BACKOFF_MS = 120_000; // same as 0.6.12
/**
 * Backoff for an image whose names the file system cannot store, which lasts until an operator moves the directory.
 * Client uploads are not delayed.
 */
const UNSUPPORTED_BACKOFF_MS = 3_600_000;
/**
 * Short backoff after an abort for missing data (`unavailable-blocks.ts`), since another uploader may still complete the version
 * on a peer.
 */
const SHORTAGE_BACKOFF_MS = 5_000;

export function startRetryBackoff(
  downloads: DownloadsState,
  download: Download,
  reason: string,
  now: Now,
): void {
  const isEarly = download.shortage?.isAborting === true;
  const backoffMs = UNSTORABLE_NAME_CODES.includes(reason)
    ? UNSUPPORTED_BACKOFF_MS
    : isEarly
      ? SHORTAGE_BACKOFF_MS
      : BACKOFF_MS;
  setRetryBackoff(downloads, download.path, download.pending, (now.mono + backoffMs) as MonoMs);
}

export function setRetryBackoff(
  { backoffs }: DownloadsState,
  path: VPath,
  { image, timestamp }: VersionRank,
  until: MonoMs,
): void {
  backoffs.set(`${path} ${image}`, { path, image, timestamp, until });
}

export function isInRetryBackoff(
  { backoffs }: DownloadsState,
  path: VPath,
  { image, timestamp }: VersionRank,
  now: MonoMs,
): boolean {
  const entry = backoffs.get(`${path} ${image}`);
  return entry !== undefined && entry.until > now && timestamp <= entry.timestamp;
}

/** A long backoff needs its problem. If the download of another version has cleared that, an earlier retry reports it again. */
export function shortenUnreportedBackoffs(
  { backoffs }: DownloadsState,
  now: MonoMs,
  isReported: (path: VPath) => boolean,
): void {
  const until = (now + BACKOFF_MS) as MonoMs;
  for (const [key, entry] of backoffs)
    if (entry.until > until && !isReported(entry.path)) backoffs.set(key, { ...entry, until });
}

/** Removes expired backoff entries and returns their paths. */
export function takeExpiredBackoffs({ backoffs }: DownloadsState, now: MonoMs): readonly VPath[] {
  const expired: VPath[] = [];
  for (const [key, { path, until }] of backoffs) {
    if (until > now) continue;
    backoffs.delete(key);
    expired.push(path);
  }
  return expired;
}

/** Clears the backoff of all images at the matching paths. */
export function clearRetryBackoffs({ backoffs }: DownloadsState, matches: (path: VPath) => boolean): void {
  for (const [key, { path }] of backoffs) if (matches(path)) backoffs.delete(key);
}
