/** Follows the cluster: asks the server of this page, as often as it allows, while the page is shown. */
import { changesOf, isLater, pathsOf, serversOf } from "./answers.ts";
import type { Cluster, Source } from "./cluster.ts";
import { urlOf } from "./place.ts";

/** What the page shows just now: of that the newest is wanted. */
export type Wanted = { readonly sees: readonly string[]; readonly paths: readonly string[] };

export type Following = {
  /** Since when the server of this page does not answer; null while it does. */
  readonly lostSince: number | null;
  /** The HTTP status with which it, or a proxy, has refused last; null where nothing has answered. */
  readonly lostStatus: number | null;
  readonly answeredAt: number | null;
  /** How far the clock of the server is ahead of the browser's. */
  readonly aheadMs: number;
  /** Fetches changes that are older than those of the start. */
  wantAllChanges(): void;
};

const RECENT_CHANGES = 500;
const FIRST_PATHS = "/paths/?after=";
/** Paths of one answer, when there are more. */
const PIECE = 10_000;
const PATHS_MAX = 100_000;
const FAILED_MS = 2_000;
const ANSWER_MS = 10_000;
/** Of a page of another server, which this one is still reading. */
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

/** The same of another server, which the server of this page asks. */
async function askFrom({ address }: Source, path: string): Promise<unknown> {
  if (address === "") return await ask(path);
  for (let tries = 0; tries < LATER_MAX; tries++) {
    const answer = await ask(`${path}&from=${encodeURIComponent(address)}`);
    if (!isLater(answer)) return answer;
    await pause(LATER_MS);
  }
  throw new Error(`${address}: no response`);
}

/** What is known of a source. `last`: its last change; null before the first answer. */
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
  /** Of the server of this page, asked for beside the first list of servers: what has changed by then comes with the changes. */
  let firstPaths: Promise<unknown> | null = null;

  async function turn(): Promise<number> {
    const asked = ask(`/servers/?${queryOf(wanted())}`);
    if (number < 0) {
      firstPaths = ask(FIRST_PATHS);
      firstPaths.catch(() => {}); // the first reading meets it
    }
    const answer = serversOf(await asked);
    ({ epoch, number } = answer);
    state.aheadMs = answer.now - Date.now();
    state.answeredAt = Date.now();
    state.lostSince = null;
    // A load balancer has chosen another server, which numbers its changes differently.
    if (answer.self.machine !== cluster.self?.machine) readings.clear();
    cluster.take(answer);
    changed();
    const [own, ...others] = cluster.sources();
    for (const source of others) read(source).catch(() => {}); // the next turn tries again
    if (own !== undefined) await read(own);
    return answer.againMs;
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

  /** Changes that come while the paths are read are taken again: the last one of a path counts. */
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
