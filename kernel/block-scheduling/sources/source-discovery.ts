/** Keeps a download's list of sources up to date, and paces its probes of servers that are not known to have anything. */
import { type Download, type DownloadContext, isAnnouncing } from "../download-state.ts";
import { updateSources } from "./source-selection.ts";
import type { MonoMs } from "../../core/model/ids.ts";

/** A download rebuilds its list of sources after this time, even if it was not notified of any change. */
export const SOURCES_FRESH_MS = 1_000;
const PROBE_MS = 200;
const PROBE_MS_MAX = 3_000;
const PROBES_PER_WAIT = 4;
/** The fraction of `abandonMs` after which probes no longer back off. */
const PROBE_BACKOFF_FRACTION = 0.75;

/** Makes the next call to `refreshSources` rebuild the list. */
export function invalidateSources({ scheduler }: Download, now: MonoMs): void {
  scheduler.sourcesAt = (now - SOURCES_FRESH_MS) as MonoMs;
}

export function refreshSources(download: Download, view: DownloadContext): void {
  const { sources, neighbours, scheduler } = download;
  if (view.now - scheduler.sourcesAt < SOURCES_FRESH_MS) return;
  scheduler.sourcesAt = view.now;
  updateSources(sources, view.candidates(download), view.now);
  const all = [...sources.values()];
  scheduler.clients = all.filter(({ client }) => client);
  scheduler.followed = all.flatMap((source) => {
    const neighbour = neighbours.all.get(source.holder);
    return neighbour === undefined ? [] : { source, neighbour };
  });
  scheduler.coversAllSources = all.every(({ client, announces }) => client || announces);
  scheduler.batchSizeValidUntil = 0 as MonoMs;
  scheduler.windowBlocks = Infinity;
}

/**
 * Sets the time of the next request to a server that is not known to have anything. The interval grows with the wait,
 * because each probe may open a connection, and all waiting servers of a busy cluster send them.
 */
export function scheduleProbe(download: Download, view: DownloadContext): void {
  // Without neighbours, probes are the only way to find blocks.
  const isUrgent =
    isAboutToAbandon(download, view) || (download.phase.kind === "blocks" && !isAnnouncing(download));
  const backoffMs = isUrgent ? 0 : (view.now - download.progress.lastProgressAt) / PROBES_PER_WAIT;
  const delayMs = Math.min(PROBE_MS_MAX, Math.max(PROBE_MS, Math.floor(backoffMs)));
  download.scheduler.probeAt = (view.now + delayMs) as MonoMs;
}

/** A download is abandoned only after its sources have refused many probes, so a backoff must not delay those. */
export function isAboutToAbandon({ progress }: Download, { now, limits }: DownloadContext): boolean {
  return progress.idleMs + now - progress.lastProgressAt >= PROBE_BACKOFF_FRACTION * limits.abandonMs;
}
