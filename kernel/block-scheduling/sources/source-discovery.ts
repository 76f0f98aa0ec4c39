/** Keeps a download's list of sources up to date, and paces its probes of servers that are not known to have anything. */
import { type Download, type DownloadContext, isAnnouncing } from "../download-state.ts";
import { updateSources } from "./source-selection.ts";
import type { MonoMs } from "../../core/model/ids.ts";

/** A download rebuilds its list of sources after this time, even if it was not notified of any change. */
export const SOURCES_FRESH_MS = 1_000;
const PROBE_MS = 200;
const PROBE_MS_MAX = 3_000;
const BACKOFF_FACTOR = 1 / 4;
const LARGE_CLUSTER_BACKOFF_FACTOR = 2;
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
  const waitedMs = view.now - download.progress.lastProgressAt;
  const backoffMs = isAboutToAbandon(download, view) ? 0 : waitedMs * backoffFactorOf(download, view);
  const delayMs = Math.min(PROBE_MS_MAX, Math.max(PROBE_MS, Math.floor(backoffMs)));
  download.scheduler.probeAt = (view.now + delayMs) as MonoMs;
}

/** Returns the ratio of the interval between probes to the time that the download has already waited. */
function backoffFactorOf(download: Download, { isLargeCluster }: DownloadContext): number {
  if (isAnnouncing(download)) return BACKOFF_FACTOR;
  // Without neighbours, a probe often finds blocks before gossip reports them, unless most peers are waiting too.
  if (isLargeCluster) return LARGE_CLUSTER_BACKOFF_FACTOR;
  return download.phase.kind === "blocks" ? 0 : BACKOFF_FACTOR;
}

/** A download is abandoned only after its sources have refused many probes, so a backoff must not delay those. */
export function isAboutToAbandon({ progress }: Download, { now, limits }: DownloadContext): boolean {
  return progress.idleMs + now - progress.lastProgressAt >= PROBE_BACKOFF_FRACTION * limits.abandonMs;
}
