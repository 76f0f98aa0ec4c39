/**
 * Polls the servers in the peer list on behalf of the dashboard, because a browser may be able to reach only this
 * server. It requests one small page, only from listed addresses, and only while a browser is watching.
 *
 *   unasked -> answers <-> silent (two consecutive requests failed)
 *                 `-> self: the listed address is this server
 *
 * The cost is limited however many browsers there are: one request every `REQUEST_INTERVAL_MS`, and a short burst when a browser
 * displays different paths. Browsers are also told how long to wait between their own polls.
 */
import { setNewest } from "../../../kernel/core/base/bounded-map.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { HttpPort } from "../../runtime/ports.ts";
import { isJsonObject, stringFieldOf } from "../../../kernel/boundary/status/status-page-parser.ts";

/** Interval between requests to peers. Four per second cost less than 1% of a CPU. */
const REQUEST_INTERVAL_MS = 250;
/**
 * Replaces `REQUEST_INTERVAL_MS` while some peer has never been polled. At this rate, polling a thousand peers takes
 * half a minute.
 */
const FAST_REQUEST_INTERVAL_MS = 30;
/**
 * Size of the token bucket that permits extra, immediate polls when a browser starts to display other paths. One token
 * is added every `BURST_REFILL_MS`.
 */
const BURST_TOKENS_MAX = 30;
const BURST_REFILL_MS = 1_000;
/** Minimum interval between two regular requests to the same peer. */
const PER_PEER_INTERVAL_MS = 2_000;
/** In a large cluster, peers that a browser displays are polled this many times more often than the others. */
const VISIBLE_PRIORITY_FACTOR = 40;
/** A peer that has never been polled is prioritised as if its data were this old. */
const UNPOLLED_AGE_MS = 300_000;
const IN_FLIGHT_MAX = 8;
const FAILURES_MAX = 2;
/**
 * Maximum number of browsers that we track. Every connected browser lengthens the poll interval of all browsers by
 * `VIEWER_MS`.
 */
const VIEWERS_MAX = 200;
const VIEWER_MS = 100;
const VIEWER_MS_MIN = 1_000;
/**
 * A shorter poll interval for browsers. It applies in a small cluster while we fetch data for a view that the user has
 * just opened.
 */
const VIEWER_CATCH_UP_MS = 200;
/** A browser is forgotten after this many poll intervals without a request. */
const VIEWER_TIMEOUT_INTERVALS = 4;
/** Maximum size of a peer's response. */
export const OVERVIEW_BYTES_MAX = 64 * 1024;
const PATHS_MAX = 64;
const PATHS_CHARACTERS_MAX = 4_000; // Per request, whose headers are limited to 8 KiB.

/**
 * The fields that we keep from a response. Servers without `/overview/` provide some of them in their larger
 * `/status/`.
 */
const OVERVIEW_FIELDS = [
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
export type PeerPollState = "unasked" | "answers" | "silent" | "self";

type PolledPeer = {
  readonly address: Address;
  name: string;
  state: PeerPollState;
  /** The peer's last response as JSON text, or null if it has not responded yet. */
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
  /**
   * The value of the poller's change counter when this peer's data last changed. It lets us send a browser only the
   * peers that changed since its last request.
   */
  changed: number;
};

type Viewer = {
  readonly sees: ReadonlySet<string>;
  readonly paths: readonly string[];
  readonly until: number;
};

export type DashboardQuery = {
  /** A random ID that the browser has chosen for itself. */
  readonly viewer: string;
  /**
   * Identifies this server's incarnation and peer list as the browser last saw them. If either has changed, the browser
   * gets the full state instead of only the changes.
   */
  readonly epoch: string;
  readonly after: number;
  readonly sees: readonly string[];
  readonly paths: readonly string[];
};

export type PeerPoller = {
  /** Replaces the list of peers to poll. */
  replace(peers: readonly { readonly address: Address; readonly name: string }[]): void;
  isListed(address: string): boolean;
  /**
   * Builds the response to a browser's request from cached data, and schedules polls of the peers whose data is stale.
   */
  respond(request: DashboardQuery): Readonly<Record<string, unknown>>;
  close(): void;
};

export type PeerPollerOptions = {
  readonly pages: HttpPort;
  /** Returns milliseconds since the Unix epoch. `mono` is the monotonic clock. */
  readonly wall: () => number;
  readonly mono: () => number;
  /** This server's incarnation ID. A polled address that responds with the same ID is this server itself. */
  readonly run: string;
  /**
   * Returns the wall-clock time of the last gossip from an address. Unlike polling, gossip continues without a browser.
   */
  readonly lastHeard: (address: Address) => number | null;
};

export function createPeerPoller({ pages, wall, mono, run, lastHeard }: PeerPollerOptions): PeerPoller {
  let servers = new Map<string, PolledPeer>();
  const viewers = new Map<string, Viewer>();
  let peerListVersion = 0;
  let changes = 0;
  let inFlight = 0;
  let timer: NodeJS.Timeout | null = null;
  /** When the next regular request is due. */
  let dueAt = Number.NEGATIVE_INFINITY;
  /**
   * The state of the token bucket for immediate polls: it holds one token for every `BURST_REFILL_MS` since this time.
   */
  let tokensSince = Number.NEGATIVE_INFINITY;

  function pollNext(): void {
    const now = mono();
    for (const [name, { until }] of viewers) if (until < now) viewers.delete(name);
    const query = visiblePathsQuery();
    const isFree = inFlight < IN_FLIGHT_MAX;
    const quick = isFree ? findOutdatedPeer(query, now) : null;
    if (quick !== null) {
      tokensSince = Math.max(tokensSince, now - BURST_TOKENS_MAX * BURST_REFILL_MS) + BURST_REFILL_MS;
      pollPeer(quick, query, now);
    } else if (now >= dueAt) {
      const next = isFree ? mostUrgent(now) : null;
      dueAt =
        now +
        (next?.state === "unasked" && next.failures === 0 ? FAST_REQUEST_INTERVAL_MS : REQUEST_INTERVAL_MS);
      if (next !== null) pollPeer(next, query, now);
    }
    timer =
      viewers.size > 0
        ? setTimeout(pollNext, quick === null ? dueAt - now : FAST_REQUEST_INTERVAL_MS).unref()
        : null;
  }

  /**
   * Returns a peer whose last response covered different paths than browsers now display, if a fast-poll token is
   * available.
   */
  function findOutdatedPeer(query: string, now: number): PolledPeer | null {
    if (query === "" || now - tokensSince < BURST_REFILL_MS) return null;
    for (const each of servers.values())
      if (each.state === "answers" && each.failures === 0 && !each.isInFlight && each.query !== query)
        return each;
    return null;
  }

  /** Returns true if fresh data is about to arrive, so that a browser should poll again soon. */
  function isCatchingUp(now: number): boolean {
    if (servers.size > BURST_TOKENS_MAX) return false;
    const isNew = [...servers.values()].some(({ state, failures }) => state === "unasked" && failures === 0);
    return isNew || findOutdatedPeer(visiblePathsQuery(), now) !== null;
  }

  function lastSeenOf({ address, lastResponseAt }: PolledPeer): number | null {
    const times = [lastResponseAt, lastHeard(address)].filter((time) => time !== null);
    return times.length === 0 ? null : Math.max(...times);
  }

  function mostUrgent(now: number): PolledPeer | null {
    let best: PolledPeer | null = null;
    let most = 0;
    const seen = new Set([...viewers.values()].flatMap(({ sees }) => [...sees]));
    for (const each of servers.values()) {
      const age = now - each.polledAt;
      if (each.isInFlight || each.state === "self" || age < PER_PEER_INTERVAL_MS) continue;
      const urgency = age * (seen.has(each.address) ? VISIBLE_PRIORITY_FACTOR : 1);
      if (urgency <= most) continue;
      most = urgency;
      best = each;
    }
    return best;
  }

  function pollPeer(server: PolledPeer, query: string, now: number): void {
    server.polledAt = now;
    server.query = query;
    server.isInFlight = true;
    inFlight += 1;
    const { useStatusPage } = server;
    pages.get(server.address, useStatusPage ? "/status/" : `/overview/${query}`, (body) => {
      inFlight -= 1;
      server.isInFlight = false;
      const response = body === null ? null : parsePeerResponse(body);
      if (response === null) onFailure(server);
      else onResponse(server, response, useStatusPage);
    });
  }

  function onFailure(server: PolledPeer): void {
    server.failures += 1;
    server.useStatusPage = !server.useStatusPage;
    if (server.failures >= FAILURES_MAX) updatePeer(server, "silent", server.text);
  }

  function onResponse(server: PolledPeer, response: PeerResponse, isStatus: boolean): void {
    // A busy peer can make us fall back to `/status/`. Unless the peer has restarted, keep its last `/overview/`
    // response, which has more detail.
    const hasLessDetail = isStatus && response.run !== null && response.run === server.run;
    server.failures = 0;
    server.useStatusPage = false;
    server.lastResponseAt = wall();
    server.run = response.run;
    updatePeer(
      server,
      response.run === run ? "self" : "answers",
      hasLessDetail ? server.text : response.text,
    );
  }

  function updatePeer(server: PolledPeer, state: PeerPollState, text: string | null): void {
    if (server.state === state && server.text === text) return;
    server.state = state;
    server.text = text;
    server.changed = ++changes;
  }

  /**
   * Builds the query for all paths that any browser displays. They are sorted, so that equal sets give equal queries.
   */
  function visiblePathsQuery(): string {
    const all = new Set([...viewers.values()].flatMap(({ paths }) => paths));
    const params: string[] = [];
    let characters = 0;
    for (const path of [...all].toSorted().slice(0, PATHS_MAX)) {
      const param = `path=${encodeURIComponent(path)}`;
      characters += param.length + 1;
      if (characters <= PATHS_CHARACTERS_MAX) params.push(param);
    }
    return params.length === 0 ? "" : `?${params.join("&")}`;
  }

  function registerViewer({ viewer, sees, paths }: DashboardQuery): number {
    const intervalMs = Math.max(VIEWER_MS_MIN, viewers.size * VIEWER_MS);
    const before = viewers.get(viewer);
    setNewest(
      viewers,
      viewer,
      { sees: new Set(sees), paths, until: mono() + VIEWER_TIMEOUT_INTERVALS * intervalMs },
      VIEWERS_MAX,
    );
    if (timer === null || (before?.paths.join() ?? "") !== paths.join()) {
      if (timer !== null) clearTimeout(timer);
      timer = setTimeout(pollNext, 0).unref();
    }
    return isCatchingUp(mono()) ? Math.max(VIEWER_CATCH_UP_MS, viewers.size * VIEWER_MS) : intervalMs;
  }

  return {
    replace(peers) {
      const before = servers;
      const isSame =
        peers.length === before.size && peers.every((each) => before.get(each.address)?.name === each.name);
      if (isSame) return;
      peerListVersion += 1;
      servers = new Map(
        peers.map(({ address, name }) => {
          const known = before.get(address) ?? newServer(address);
          known.name = name;
          return [address, known];
        }),
      );
    },
    isListed: (address) => servers.has(address),
    respond(request) {
      const intervalMs = registerViewer(request);
      const epoch = `${run}.${peerListVersion}`;
      const after = request.epoch === epoch ? request.after : -1;
      const all = [...servers.values()];
      return {
        now: wall(),
        again_ms: intervalMs,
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
              heard: lastSeenOf(server),
              page: text === null ? null : (JSON.parse(text) as unknown),
            };
          }),
        heard: Object.fromEntries(
          request.sees.flatMap((address) => {
            const server = servers.get(address);
            return server === undefined ? [] : [[address, lastSeenOf(server)]];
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

function newServer(address: Address): PolledPeer {
  return {
    address,
    name: address,
    state: "unasked",
    polledAt: -UNPOLLED_AGE_MS,
    useStatusPage: false,
    text: null,
    query: "",
    lastResponseAt: null,
    run: null,
    isInFlight: false,
    failures: 0,
    changed: 0,
  };
}

type PeerResponse = { readonly run: string | null; readonly text: string };

/** Keeps only the fields that the dashboard uses. Returns null if the body is not a JSON object. */
function parsePeerResponse(body: Uint8Array): PeerResponse | null {
  try {
    const page: unknown = JSON.parse(Buffer.from(body).toString());
    if (!isJsonObject(page)) return null;
    const text = JSON.stringify(Object.fromEntries(OVERVIEW_FIELDS.map((name) => [name, page[name]])));
    return { run: stringFieldOf(page, "run"), text };
  } catch {
    return null;
  }
}
