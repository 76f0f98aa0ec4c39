/**
 * Retry backoff for images that were aborted or that the disk rejected. Peers keep offering such an image, so without a
 * backoff it would be downloaded again immediately. A newer signature bypasses the backoff, because the user may have
 * fixed the cause.
 */
import { UNFIT } from "../fetch/download.ts";
import type { Download } from "../fetch/state.ts";
import type { Rank } from "../catalog/version.ts";
import type { MonoMs, Now, VPath } from "../ids.ts";
import type { DownloadsState } from "./state.ts";

const AVOID_MS = 120_000; // same as 0.6.12
/**
 * Backoff for an image whose names the file system cannot store, which lasts until an operator moves the directory.
 * Client uploads are not delayed.
 */
const AVOID_UNFIT_MS = 3_600_000;
/**
 * Short backoff after an abort for missing data (`shortage.ts`), since another uploader may still complete the version
 * on a peer.
 */
const AVOID_SHORTAGE_MS = 5_000;

export function avoid(downloads: DownloadsState, download: Download, reason: string, now: Now): void {
  const isEarly = download.shortage?.isAborting === true;
  const restMs = UNFIT.includes(reason) ? AVOID_UNFIT_MS : isEarly ? AVOID_SHORTAGE_MS : AVOID_MS;
  avoidFor(downloads, download.path, download.pending, (now.mono + restMs) as MonoMs);
}

export function avoidFor(
  { backoffs: avoided }: DownloadsState,
  path: VPath,
  { image, timestamp }: Rank,
  until: MonoMs,
): void {
  avoided.set(`${path} ${image}`, { path, timestamp, until });
}

export function isAvoided(
  { backoffs: avoided }: DownloadsState,
  path: VPath,
  { image, timestamp }: Rank,
  now: MonoMs,
): boolean {
  const known = avoided.get(`${path} ${image}`);
  return known !== undefined && known.until > now && timestamp <= known.timestamp;
}

/** Removes expired backoff entries and returns their paths. */
export function takeUnavoided({ backoffs: avoided }: DownloadsState, now: MonoMs): readonly VPath[] {
  const out: VPath[] = [];
  for (const [key, { path, until }] of avoided) {
    if (until > now) continue;
    avoided.delete(key);
    out.push(path);
  }
  return out;
}

/** Clears the backoff of all images at the matching paths. */
export function forgetAvoided({ backoffs: avoided }: DownloadsState, isMeant: (path: VPath) => boolean): void {
  for (const [key, { path }] of avoided) if (isMeant(path)) avoided.delete(key);
}
