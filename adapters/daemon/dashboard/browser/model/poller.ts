/**
 * Polls the server that serves the dashboard, as often as that server allows and only while the browser tab is visible.
 */
import { parseChanges, isPending, parsePaths, parseServersResponse } from "./response-parser.ts";
import type { ClusterState, DataSource } from "./cluster-state.ts";
import { statusUrlOf } from "./urls.ts";

/** The servers (`sees`) and paths that are on screen, for which we want the freshest data. */
export type VisibleItems = { readonly sees: readonly string[]; readonly paths: readonly string[] };

export type PollStatus = {
  /** When the dashboard's server stopped responding, or null while it responds. */
  readonly lostSince: number | null;
  /** HTTP status of the last failed request, from the server or a proxy. Null if there was no response. */
  readonly lostStatus: number | null;
  readonly answeredAt: number | null;
  /** How far the server's clock is ahead of the browser's. */
  readonly aheadMs: number;
  /** Also fetches the older changes that the initial load skipped. */
  wantAllChanges(): void;
};

const RECENT_CHANGES = 500;
const FIRST_PATHS = "/paths/?after=";
/** Maximum number of paths in one page of a server's path list. A page with fewer paths is the last one. */
const PATHS_PER_RESPONSE = 10_000;
const PATHS_MAX = 100_000;
const RETRY_MS = 2_000;
const REQUEST_TIMEOUT_MS = 10_000;
/** Retry interval while the dashboard's server is still fetching a page from a peer. */
const PENDING_RETRY_MS = 400;
const PENDING_RETRIES_MAX = 30;
const QUERY_CHARACTERS_MAX = 6_000;

async function fetchJson(path: string): Promise<unknown> {
  const response = await fetch(statusUrlOf(location, path), {
    signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    cache: "no-store",
  });
  if (!response.ok) throw new Error(`${path}: ${response.status}`, { cause: response.status });
  return await response.json();
}

/**
 * Fetches a JSON page from the given server. Requests for other servers are relayed by the server that serves the
 * dashboard.
 */
async function fetchFromSource({ address }: DataSource, path: string): Promise<unknown> {
  if (address === "") return await fetchJson(path);
  for (let tries = 0; tries < PENDING_RETRIES_MAX; tries++) {
    const response = await fetchJson(`${path}&from=${encodeURIComponent(address)}`);
    if (!isPending(response)) return response;
    await pause(PENDING_RETRY_MS);
  }
  throw new Error(`${address}: no response`);
}

/**
 * Sync state of one source. `last` is the number of its latest change that we have, or null before the first response.
 */
type SourceSyncState = { last: number | null; hasAll: boolean; isBusy: boolean };

export function startPolling(
  cluster: ClusterState,
  visibleItems: () => VisibleItems,
  onChange: () => void,
): PollStatus {
  const viewer = Math.random().toString(36).slice(2, 12);
  const state = {
    lostSince: null as number | null,
    lostStatus: null as number | null,
    answeredAt: null as number | null,
    aheadMs: 0,
  };
  const syncStates = new Map<string, SourceSyncState>();
  let epoch = "";
  let number = -1;
  /**
   * The first page of paths, requested in parallel with the first server list. The change log covers any later updates.
   */
  let firstPaths: Promise<unknown> | null = null;

  async function pollOnce(): Promise<number> {
    const request = fetchJson(`/servers/?${queryOf(visibleItems())}`);
    if (number < 0) {
      firstPaths = fetchJson(FIRST_PATHS);
      firstPaths.catch(() => {}); // The error is handled later, where this promise is awaited.
    }
    const response = parseServersResponse(await request);
    ({ epoch, number } = response);
    state.aheadMs = response.now - Date.now();
    state.answeredAt = Date.now();
    state.lostSince = null;
    // Reload all paths and changes if a load balancer has switched us to another server, because each server numbers
    // its changes differently.
    if (response.self.machine !== cluster.self?.machine) syncStates.clear();
    cluster.take(response);
    onChange();
    const [own, ...others] = cluster.sources();
    for (const source of others) syncSource(source).catch(() => {}); // The next poll retries.
    if (own !== undefined) await syncSource(own);
    return response.pollIntervalMs;
  }

  async function syncSource(source: DataSource): Promise<void> {
    const { address, directories, lastChange } = source;
    const name = `${address} ${directories?.join() ?? ""}`;
    const syncState = syncStates.get(name) ?? { last: null, hasAll: false, isBusy: false };
    syncStates.set(name, syncState);
    if (syncState.isBusy || syncState.last === lastChange) return;
    syncState.isBusy = true;
    try {
      if (syncState.last === null || lastChange < syncState.last) await loadSource(source, syncState);
      else
        cluster.takeChanges(
          source,
          parseChanges(await fetchFromSource(source, `/changes/?after=${syncState.last}`), address),
        );
      syncState.last = lastChange;
      onChange();
    } finally {
      syncState.isBusy = false;
    }
  }

  /**
   * Loads all paths, then the recent changes. A change made during the load is applied again, so the latest one wins.
   */
  async function loadSource(source: DataSource, syncState: SourceSyncState): Promise<void> {
    const { address, lastChange } = source;
    let after = "";
    for (let count = 0; count < PATHS_MAX;) {
      const request = source.address === "" && after === "" ? firstPaths : null;
      if (request !== null) firstPaths = null;
      const found = parsePaths(
        await (request ?? fetchFromSource(source, `${FIRST_PATHS}${encodeURIComponent(after)}`)),
      );
      if (after === "") cluster.forget(source);
      cluster.takePaths(source, found);
      onChange();
      if (found.length < PATHS_PER_RESPONSE) break;
      count += found.length;
      after = found.at(-1)?.[0] ?? "";
    }
    const first = Math.max(0, lastChange - RECENT_CHANGES);
    syncState.hasAll = first === 0;
    cluster.takeChanges(
      source,
      parseChanges(await fetchFromSource(source, `/changes/?after=${first}`), address),
    );
  }

  function queryOf({ sees, paths }: VisibleItems): string {
    let query = `viewer=${viewer}&epoch=${encodeURIComponent(epoch)}&after=${number}`;
    query += `&sees=${encodeURIComponent(sees.join(","))}`;
    for (const path of paths) {
      const more = `&path=${encodeURIComponent(path)}`;
      if (query.length + more.length <= QUERY_CHARACTERS_MAX) query += more;
    }
    return query;
  }

  async function loop(): Promise<never> {
    for (;;) {
      let wait = RETRY_MS;
      try {
        wait = await pollOnce();
      } catch (error) {
        state.lostSince ??= Date.now();
        state.lostStatus = error instanceof Error && typeof error.cause === "number" ? error.cause : null;
        onChange();
      }
      await pause(wait);
      while (document.hidden) await once(document, "visibilitychange");
    }
  }
  void loop();

  return Object.assign(state, {
    wantAllChanges(): void {
      for (const source of cluster.sources()) {
        const syncState = syncStates.get(`${source.address} ${source.directories?.join() ?? ""}`);
        if (syncState === undefined || syncState.hasAll || syncState.last === null) continue;
        syncState.hasAll = true;
        fetchFromSource(source, "/changes/?after=0").then(
          (page) => {
            cluster.takeChanges(source, parseChanges(page, source.address));
            onChange();
          },
          () => setTimeout(() => (syncState.hasAll = false), RETRY_MS),
        );
      }
    },
  });
}

function pause(ms: number): Promise<void> {
  return new Promise((done) => setTimeout(done, ms));
}

function once(target: EventTarget, name: string): Promise<unknown> {
  return new Promise((done) => target.addEventListener(name, done, { once: true }));
}
