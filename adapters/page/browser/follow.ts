/**
 * Polls the server that serves the dashboard, as often as that server allows and only while the browser tab is visible.
 */
import { changesOf, isLater, pathsOf, serversOf } from "./answers.ts";
import type { Cluster, Source } from "./cluster.ts";
import { urlOf } from "./place.ts";

/** The servers (`sees`) and paths that are on screen, for which we want the freshest data. */
export type Wanted = { readonly sees: readonly string[]; readonly paths: readonly string[] };

export type Following = {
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
/** Number of paths in a full response. A shorter response is the last one. */
const PIECE = 10_000;
const PATHS_MAX = 100_000;
const FAILED_MS = 2_000;
const ANSWER_MS = 10_000;
/** Retry interval while the dashboard's server is still fetching a page from a peer. */
const LATER_MS = 400;
const LATER_MAX = 30;
const QUERY_CHARACTERS_MAX = 6_000;

async function ask(path: string): Promise<unknown> {
  const answer = await fetch(urlOf(location, path), {
    signal: AbortSignal.timeout(ANSWER_MS),
    cache: "no-store",
  });
  if (!answer.ok) throw new Error(`${path}: ${answer.status}`, { cause: answer.status });
  return await answer.json();
}

/** Fetches a page from any source. Pages of other servers are relayed by the dashboard's own server. */
async function askFrom({ address }: Source, path: string): Promise<unknown> {
  if (address === "") return await ask(path);
  for (let tries = 0; tries < LATER_MAX; tries++) {
    const answer = await ask(`${path}&from=${encodeURIComponent(address)}`);
    if (!isLater(answer)) return answer;
    await pause(LATER_MS);
  }
  throw new Error(`${address}: no response`);
}

/**
 * Sync state of one source. `last` is the number of its latest change that we have, or null before the first response.
 */
type Reading = { last: number | null; hasAll: boolean; isBusy: boolean };

export function follow(cluster: Cluster, wanted: () => Wanted, changed: () => void): Following {
  const viewer = Math.random().toString(36).slice(2, 12);
  const state = {
    lostSince: null as number | null,
    lostStatus: null as number | null,
    answeredAt: null as number | null,
    aheadMs: 0,
  };
  const readings = new Map<string, Reading>();
  let epoch = "";
  let number = -1;
  /**
   * The first page of paths, requested in parallel with the first server list. The change log covers any later updates.
   */
  let firstPaths: Promise<unknown> | null = null;

  async function turn(): Promise<number> {
    const asked = ask(`/servers/?${queryOf(wanted())}`);
    if (number < 0) {
      firstPaths = ask(FIRST_PATHS);
      firstPaths.catch(() => {}); // The error is handled later, where this promise is awaited.
    }
    const answer = serversOf(await asked);
    ({ epoch, number } = answer);
    state.aheadMs = answer.now - Date.now();
    state.answeredAt = Date.now();
    state.lostSince = null;
    // Start over if a load balancer has switched us to another server, whose change numbers differ.
    if (answer.self.machine !== cluster.self?.machine) readings.clear();
    cluster.take(answer);
    changed();
    const [own, ...others] = cluster.sources();
    for (const source of others) read(source).catch(() => {}); // The next poll retries.
    if (own !== undefined) await read(own);
    return answer.pollIntervalMs;
  }

  async function read(source: Source): Promise<void> {
    const { address, directories, lastChange } = source;
    const name = `${address} ${directories?.join() ?? ""}`;
    const reading = readings.get(name) ?? { last: null, hasAll: false, isBusy: false };
    readings.set(name, reading);
    if (reading.isBusy || reading.last === lastChange) return;
    reading.isBusy = true;
    try {
      if (reading.last === null || lastChange < reading.last) await begin(source, reading);
      else
        cluster.takeChanges(
          source,
          changesOf(await askFrom(source, `/changes/?after=${reading.last}`), address),
        );
      reading.last = lastChange;
      changed();
    } finally {
      reading.isBusy = false;
    }
  }

  /**
   * Loads all paths, then the recent changes. A change made during the load is applied again, so the latest one wins.
   */
  async function begin(source: Source, reading: Reading): Promise<void> {
    const { address, lastChange } = source;
    let after = "";
    for (let count = 0; count < PATHS_MAX; ) {
      const asked = source.address === "" && after === "" ? firstPaths : null;
      if (asked !== null) firstPaths = null;
      const found = pathsOf(await (asked ?? askFrom(source, `${FIRST_PATHS}${encodeURIComponent(after)}`)));
      if (after === "") cluster.forget(source);
      cluster.takePaths(source, found);
      changed();
      if (found.length < PIECE) break;
      count += found.length;
      after = found.at(-1)?.[0] ?? "";
    }
    const first = Math.max(0, lastChange - RECENT_CHANGES);
    reading.hasAll = first === 0;
    cluster.takeChanges(source, changesOf(await askFrom(source, `/changes/?after=${first}`), address));
  }

  function queryOf({ sees, paths }: Wanted): string {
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
      let wait = FAILED_MS;
      try {
        wait = await turn();
      } catch (error) {
        state.lostSince ??= Date.now();
        state.lostStatus = error instanceof Error && typeof error.cause === "number" ? error.cause : null;
        changed();
      }
      await pause(wait);
      while (document.hidden) await once(document, "visibilitychange");
    }
  }
  void loop();

  return Object.assign(state, {
    wantAllChanges(): void {
      for (const source of cluster.sources()) {
        const reading = readings.get(`${source.address} ${source.directories?.join() ?? ""}`);
        if (reading === undefined || reading.hasAll || reading.last === null) continue;
        reading.hasAll = true;
        askFrom(source, "/changes/?after=0").then(
          (page) => {
            cluster.takeChanges(source, changesOf(page, source.address));
            changed();
          },
          () => setTimeout(() => (reading.hasAll = false), FAILED_MS),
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
