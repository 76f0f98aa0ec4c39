/**
 * Polls the servers in the peer list on behalf of the dashboard, because a browser may be able to reach only this
 * server. It requests one small page, only from listed addresses, and only while a browser is watching.
 *
 *   unasked -> answers <-> silent (two consecutive requests failed)
 *                 `-> self: the listed address is this server
 *
 * The cost is limited however many browsers there are: one request every `SPACE_MS`, and a short burst when a browser
 * displays different paths. Browsers are also told how long to wait between their own polls.
 */
import { setNewest } from "../../kernel/bounded.ts";
import type { Address } from "../../kernel/ids.ts";
import type { Pages } from "../port.ts";

/** Interval between requests to peers. Four per second cost less than 1% of a CPU. */
const SPACE_MS = 250;
/** The shorter interval while some peer has never been polled. A thousand peers take half a minute. */
const FIRST_SPACE_MS = 30;
/** Token bucket for fast polls when a browser displays different paths. One token is added every `SPARE_MS`. */
const SPARE_MAX = 30;
const SPARE_MS = 1_000;
/** Minimum interval between two regular requests to the same peer. */
const AGAIN_MS = 2_000;
/** In a large cluster, peers that a browser displays are polled this many times more often than the others. */
const UNSEEN_FACTOR = 40;
/** A peer that has never been polled is prioritised as if its data were this old. */
const UNASKED_MS = 300_000;
const ASKING_MAX = 8;
const FAILURES_MAX = 2;
/** Maximum number of tracked browsers. Each one adds `VIEWER_MS` to the poll interval of all. */
const VIEWERS_MAX = 200;
const VIEWER_MS = 100;
const VIEWER_MS_MIN = 1_000;
/** The browser's poll interval while we are refreshing a small cluster for a newly displayed view. */
const VIEWER_MS_SOON = 200;
/** A browser is forgotten after this many poll intervals without a request. */
const PATIENCE = 4;
/** Maximum size of a peer's response. */
export const PAGE_BYTES_MAX = 64 * 1024;
const PATHS_MAX = 64;
const PATHS_CHARACTERS_MAX = 4_000; // Per request, whose headers are limited to 8 KiB.

/**
 * The fields that we keep from a response. Servers without `/overview/` provide some of them in their larger
 * `/status/`.
 */
const MEMBERS = [
  "machine_id",
  "hostname",
  "run",
  "state",
  "version",
  "zone",
  "mode",
  "images",
  "free_bytes",
  "fetched_bytes",
  "served_bytes",
  "downloads",
  "peers",
  "directories",
  "running",
  "problems",
  "paths",
  "refused",
  "last_change",
] as const;

/** A peer's polling state, as sent to the browser: not polled yet, responding, unreachable, or this server itself. */
export type ServerState = "unasked" | "answers" | "silent" | "self";

type Asked = {
  readonly address: Address;
  name: string;
  state: ServerState;
  /** The last response as JSON, or null before the first one. */
  text: string | null;
  /** Time of the last response, by this server's clock. */
  lastResponseAt: number | null;
  polledAt: number;
  /** The query string of the last request, which lists the requested paths. */
  query: string;
  isInFlight: boolean;
  failures: number;
  /** The incarnation ID in the peer's last response. It changes when the peer restarts. */
  run: string | null;
  /** True if the next request should use `/status/`. Set after a failure, since other releases have no `/overview/`. */
  useStatusPage: boolean;
  /** Value of the change counter when this peer's state or response last changed. */
  changed: number;
};

type Viewer = {
  readonly sees: ReadonlySet<string>;
  readonly paths: readonly string[];
  readonly until: number;
};

export type Question = {
  /** A random ID that the browser has chosen for itself. */
  readonly viewer: string;
  /** The epoch of the browser's last response. If it does not match ours, the browser gets the full state. */
  readonly epoch: string;
  readonly after: number;
  readonly sees: readonly string[];
  readonly paths: readonly string[];
};

export type Relay = {
  /** Replaces the list of peers to poll. */
  replace(peers: readonly { readonly address: Address; readonly name: string }[]): void;
  isListed(address: string): boolean;
  /** Responds at once from cached data, and schedules a refresh of stale entries. */
  respond(question: Question): Readonly<Record<string, unknown>>;
  close(): void;
};

export type RelayOptions = {
  readonly pages: Pages;
  /** Returns milliseconds since the Unix epoch. `mono` is the monotonic clock. */
  readonly wall: () => number;
  readonly mono: () => number;
  /** This server's incarnation ID, by which it recognises its own response. */
  readonly run: string;
  /**
   * Returns the wall-clock time of the last gossip from an address. Unlike polling, gossip continues without a browser.
   */
  readonly lastHeard: (address: Address) => number | null;
};

export function createRelay({ pages, wall, mono, run, lastHeard }: RelayOptions): Relay {
  let servers = new Map<string, Asked>();
  const viewers = new Map<string, Viewer>();
  let lists = 0;
  let changes = 0;
  let asking = 0;
  let timer: NodeJS.Timeout | null = null;
  /** When the next regular request is due. */
  let dueAt = Number.NEGATIVE_INFINITY;
  /** Tokens for fast polls have been accumulating since this time. */
  let spareFrom = Number.NEGATIVE_INFINITY;

  function turn(): void {
    const now = mono();
    for (const [name, { until }] of viewers) if (until < now) viewers.delete(name);
    const query = wantedPaths();
    const isFree = asking < ASKING_MAX;
    const quick = isFree ? outdated(query, now) : null;
    if (quick !== null) {
      spareFrom = Math.max(spareFrom, now - SPARE_MAX * SPARE_MS) + SPARE_MS;
      ask(quick, query, now);
    } else if (now >= dueAt) {
      const next = isFree ? mostUrgent(now) : null;
      dueAt = now + (next?.state === "unasked" && next.failures === 0 ? FIRST_SPACE_MS : SPACE_MS);
      if (next !== null) ask(next, query, now);
    }
    timer = viewers.size > 0 ? setTimeout(turn, quick === null ? dueAt - now : FIRST_SPACE_MS).unref() : null;
  }

  /**
   * Returns a peer whose last response covered different paths than browsers now display, if a fast-poll token is
   * available.
   */
  function outdated(query: string, now: number): Asked | null {
    if (query === "" || now - spareFrom < SPARE_MS) return null;
    for (const each of servers.values())
      if (each.state === "answers" && each.failures === 0 && !each.isInFlight && each.query !== query)
        return each;
    return null;
  }

  /** Returns true if fresh data is about to arrive, so that a browser should poll again soon. */
  function isCatchingUp(now: number): boolean {
    if (servers.size > SPARE_MAX) return false;
    const isNew = [...servers.values()].some(({ state, failures }) => state === "unasked" && failures === 0);
    return isNew || outdated(wantedPaths(), now) !== null;
  }

  function heardOf({ address, lastResponseAt: heard }: Asked): number | null {
    const times = [heard, lastHeard(address)].filter((time) => time !== null);
    return times.length === 0 ? null : Math.max(...times);
  }

  function mostUrgent(now: number): Asked | null {
    let best: Asked | null = null;
    let most = 0;
    const seen = new Set([...viewers.values()].flatMap(({ sees }) => [...sees]));
    for (const each of servers.values()) {
      const age = now - each.polledAt;
      if (each.isInFlight || each.state === "self" || age < AGAIN_MS) continue;
      const urgency = age * (seen.has(each.address) ? UNSEEN_FACTOR : 1);
      if (urgency <= most) continue;
      most = urgency;
      best = each;
    }
    return best;
  }

  function ask(server: Asked, query: string, now: number): void {
    server.polledAt = now;
    server.query = query;
    server.isInFlight = true;
    asking += 1;
    const { useStatusPage: asksStatus } = server;
    pages.get(server.address, asksStatus ? "/status/" : `/overview/${query}`, (body) => {
      asking -= 1;
      server.isInFlight = false;
      const answer = body === null ? null : answerOf(body);
      if (answer === null) failed(server);
      else came(server, answer, asksStatus);
    });
  }

  function failed(server: Asked): void {
    server.failures += 1;
    server.useStatusPage = !server.useStatusPage;
    if (server.failures >= FAILURES_MAX) change(server, "silent", server.text);
  }

  function came(server: Asked, answer: Answer, isStatus: boolean): void {
    // If a peer that has not restarted was merely busy, keep its last overview, which has more detail than `/status/`.
    const isLess = isStatus && answer.run !== null && answer.run === server.run;
    server.failures = 0;
    server.useStatusPage = false;
    server.lastResponseAt = wall();
    server.run = answer.run;
    change(server, answer.run === run ? "self" : "answers", isLess ? server.text : answer.text);
  }

  function change(server: Asked, state: ServerState, text: string | null): void {
    if (server.state === state && server.text === text) return;
    server.state = state;
    server.text = text;
    server.changed = ++changes;
  }

  /**
   * Builds the query for all paths that any browser displays. They are sorted, so that equal sets give equal queries.
   */
  function wantedPaths(): string {
    const all = new Set([...viewers.values()].flatMap(({ paths }) => paths));
    const words: string[] = [];
    let characters = 0;
    for (const path of [...all].toSorted().slice(0, PATHS_MAX)) {
      const word = `path=${encodeURIComponent(path)}`;
      characters += word.length + 1;
      if (characters <= PATHS_CHARACTERS_MAX) words.push(word);
    }
    return words.length === 0 ? "" : `?${words.join("&")}`;
  }

  function follow({ viewer, sees, paths }: Question): number {
    const again = Math.max(VIEWER_MS_MIN, viewers.size * VIEWER_MS);
    const before = viewers.get(viewer);
    setNewest(viewers, viewer, { sees: new Set(sees), paths, until: mono() + PATIENCE * again }, VIEWERS_MAX);
    if (timer === null || (before?.paths.join() ?? "") !== paths.join()) {
      if (timer !== null) clearTimeout(timer);
      timer = setTimeout(turn, 0).unref();
    }
    return isCatchingUp(mono()) ? Math.max(VIEWER_MS_SOON, viewers.size * VIEWER_MS) : again;
  }

  return {
    replace(peers) {
      const before = servers;
      const isSame =
        peers.length === before.size && peers.every((each) => before.get(each.address)?.name === each.name);
      if (isSame) return;
      lists += 1;
      servers = new Map(
        peers.map(({ address, name }) => {
          const known = before.get(address) ?? newServer(address);
          known.name = name;
          return [address, known];
        }),
      );
    },
    isListed: (address) => servers.has(address),
    respond(question) {
      const again = follow(question);
      const epoch = `${run}.${lists}`;
      const after = question.epoch === epoch ? question.after : -1;
      const all = [...servers.values()];
      return {
        now: wall(),
        again_ms: again,
        epoch,
        number: changes,
        servers: all
          .filter(({ changed }) => changed > after)
          .map((server) => {
            const { address, name, state, text } = server;
            return {
              address,
              name,
              state,
              heard: heardOf(server),
              page: text === null ? null : (JSON.parse(text) as unknown),
            };
          }),
        heard: Object.fromEntries(
          question.sees.flatMap((address) => {
            const server = servers.get(address);
            return server === undefined ? [] : [[address, heardOf(server)]];
          }),
        ),
      };
    },
    close() {
      if (timer !== null) clearTimeout(timer);
      viewers.clear();
    },
  };
}

function newServer(address: Address): Asked {
  const nothing = { text: null, query: "", lastResponseAt: null, run: null, isInFlight: false, failures: 0, changed: 0 };
  return { address, name: address, state: "unasked", polledAt: -UNASKED_MS, useStatusPage: false, ...nothing };
}

type Answer = { readonly run: string | null; readonly text: string };

/** Keeps only the fields that the dashboard uses. Returns null if the body is not a JSON object. */
function answerOf(body: Uint8Array): Answer | null {
  try {
    const page: unknown = JSON.parse(Buffer.from(body).toString());
    if (typeof page !== "object" || page === null || Array.isArray(page)) return null;
    const known = page as Readonly<Record<string, unknown>>;
    const text = JSON.stringify(Object.fromEntries(MEMBERS.map((name) => [name, known[name]])));
    return { run: typeof known["run"] === "string" ? known["run"] : null, text };
  } catch {
    return null;
  }
}
