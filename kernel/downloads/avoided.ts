/**
 * Images that were given up here, or that the disk refuses: peers offer them again at once, and they are not taken for a while. One that
 * is signed again is taken at once: its user may have mended what was in the way.
 */
import { UNFIT } from "../fetch/download.ts";
import type { Download } from "../fetch/state.ts";
import type { Rank } from "../catalog/version.ts";
import type { MonoMs, Now, VPath } from "../ids.ts";
import type { DownloadsState } from "./state.ts";

const AVOID_MS = 120_000; // 0.6.12's
const AVOID_UNFIT_MS = 3_600_000; // it stays so until an operator moves the directory; a client is answered at once
/** After an early abort (`shortage.ts`), another uploader may still complete the version on a peer. */
const AVOID_SHORTAGE_MS = 5_000;

export function avoid(downloads: DownloadsState, download: Download, reason: string, now: Now): void {
  const isEarly = download.shortage?.isAborting === true;
  const restMs = UNFIT.includes(reason) ? AVOID_UNFIT_MS : isEarly ? AVOID_SHORTAGE_MS : AVOID_MS;
  avoidFor(downloads, download.path, download.promised, (now.mono + restMs) as MonoMs);
}

export function avoidFor(
  { avoided }: DownloadsState,
  path: VPath,
  { image, timestamp }: Rank,
  until: MonoMs,
): void {
  avoided.set(`${path} ${image}`, { path, timestamp, until });
}

export function isAvoided(
  { avoided }: DownloadsState,
  path: VPath,
  { image, timestamp }: Rank,
  now: MonoMs,
): boolean {
  const known = avoided.get(`${path} ${image}`);
  return known !== undefined && known.until > now && timestamp <= known.timestamp;
}

/** Paths whose images may be taken again since the last call. */
export function takeUnavoided({ avoided }: DownloadsState, now: MonoMs): readonly VPath[] {
  const out: VPath[] = [];
  for (const [key, { path, until }] of avoided) {
    if (until > now) continue;
    avoided.delete(key);
    out.push(path);
  }
  return out;
}

/** A directory is not served any more. */
export function forgetAvoided({ avoided }: DownloadsState, isMeant: (path: VPath) => boolean): void {
  for (const [key, { path }] of avoided) if (isMeant(path)) avoided.delete(key);
}
