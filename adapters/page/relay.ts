/**
 * Asks the servers of the peer list for what browsers show of them: a browser may reach this server alone. It asks for one short
 * page, at addresses of the peer list, and only while a browser follows.
 *
 *   unasked -> answers <-> silent (two questions in a row without an answer)
 *                 `-> self: this server, at an address of the list
 *
 * What that costs has a bound whatever the number of browsers: a question every `SPACE_MS`, a few more when a browser shows
 * other paths, and browsers are told how soon to come back.
 */
import { setNewest } from "../../kernel/bounded.ts";
import type { Address } from "../../kernel/ids.ts";
import type { Pages } from "../port.ts";

/** Between two questions: 4 a second, for less than a hundredth of a processor. */
const SPACE_MS = 250;
/** While some server was never asked: a thousand take half a minute. */
const FIRST_SPACE_MS = 30;
/** Servers that are asked as quickly when a browser shows other paths; each `SPARE_MS` allows one more. */
const SPARE_MAX = 30;
const SPARE_MS = 1_000;
/** Between two questions to one server. */
const AGAIN_MS = 2_000;
/** Servers that no browser has on its screen have their turn so much later, when there are many. */
const UNSEEN_FACTOR = 40;
/** So old counts what a server without an answer has told. */
const UNASKED_MS = 300_000;
const ASKING_MAX = 8;
const FAILURES_MAX = 2;
/** Browsers that are remembered; each may come back after this time for every one of them. */
const VIEWERS_MAX = 200;
const VIEWER_MS = 100;
const VIEWER_MS_MIN = 1_000;
/** While a small cluster is asked for what a browser has just begun to show. */
const VIEWER_MS_SOON = 200;
/** How long a browser that does not come back counts, in times of what it was told. */
const PATIENCE = 4;
/** Of an answer. */
export const PAGE_BYTES_MAX = 64 * 1024;
const PATHS_MAX = 64;
const PATHS_CHARACTERS_MAX = 4_000; // of a request; its head may have 8 KiB

/** What is kept of an answer: `/status/` of servers without `/overview/` has a part of it, and much more. */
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

export type ServerState = "unasked" | "answers" | "silent" | "self";

type Asked = {
  readonly address: Address;
  name: string;
  state: ServerState;
  /** JSON; null before the first answer. */
  text: string | null;
  /** Of the last answer, by the clock of this server. */
  heard: number | null;
  askedAt: number;
  /** The paths of the last question, as its query. */
  query: string;
  isAsked: boolean;
  failures: number;
  /** Of its last answer: a start of that server. */
  run: string | null;
  /** After a failure: servers of other versions have no `/overview/`. */
  asksStatus: boolean;
  /** Grows with each change of what is told of it. */
  changed: number;
};

type Viewer = {
  readonly sees: ReadonlySet<string>;
  readonly paths: readonly string[];
  readonly until: number;
};

export type Question = {
  /** A name that the browser has given itself. */
  readonly viewer: string;
  /** Of its last answer; anything else gives it all. */
  readonly epoch: string;
  readonly after: number;
  readonly sees: readonly string[];
  readonly paths: readonly string[];
};

export type Relay = {
  /** The peer list as it is now. */
  replace(peers: readonly { readonly address: Address; readonly name: string }[]): void;
  isListed(address: string): boolean;
  /** At once, from what is known; what is old is asked for meanwhile. */
  answer(question: Question): Readonly<Record<string, unknown>>;
  close(): void;
};

export type RelayOptions = {
  readonly pages: Pages;
  /** Milliseconds since 1970, and of a clock that never jumps. */
  readonly wall: () => number;
  readonly mono: () => number;
  /** Of this start: by it the server knows its own answer. */
  readonly run: string;
  /** When gossip has last heard the server at an address, by `wall`: it goes on while no browser follows. */
  readonly lastHeard: (address: Address) => number | null;
};

export function createRelay({ pages, wall, mono, run, lastHeard }: RelayOptions): Relay {
  let servers = new Map<string, Asked>();
  const viewers = new Map<string, Viewer>();
  let lists = 0;
  let changes = 0;
  let asking = 0;
  let timer: NodeJS.Timeout | null = null;
  /** When the next ordinary question is due. */
  let dueAt = Number.NEGATIVE_INFINITY;
  /** Quick questions are paid with the time since then. */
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

  /** A server that has answered for other paths than those that browsers show now; null also when no quick question is spare. */
  function outdated(query: string, now: number): Asked | null {
    if (query === "" || now - spareFrom < SPARE_MS) return null;
    for (const each of servers.values())
      if (each.state === "answers" && each.failures === 0 && !each.isAsked && each.query !== query)
        return each;
    return null;
  }

  /** Whether the next moments will tell a browser much more. */
  function isCatchingUp(now: number): boolean {
    if (servers.size > SPARE_MAX) return false;
    const isNew = [...servers.values()].some(({ state, failures }) => state === "unasked" && failures === 0);
    return isNew || outdated(wantedPaths(), now) !== null;
  }

  function heardOf({ address, heard }: Asked): number | null {
    const times = [heard, lastHeard(address)].filter((time) => time !== null);
    return times.length === 0 ? null : Math.max(...times);
  }

  function mostUrgent(now: number): Asked | null {
    let best: Asked | null = null;
    let most = 0;
    const seen = new Set([...viewers.values()].flatMap(({ sees }) => [...sees]));
    for (const each of servers.values()) {
      const age = now - each.askedAt;
      if (each.isAsked || each.state === "self" || age < AGAIN_MS) continue;
      const urgency = age * (seen.has(each.address) ? UNSEEN_FACTOR : 1);
      if (urgency <= most) continue;
      most = urgency;
      best = each;
    }
    return best;
  }

  function ask(server: Asked, query: string, now: number): void {
    server.askedAt = now;
    server.query = query;
    server.isAsked = true;
    asking += 1;
    const { asksStatus } = server;
    pages.get(server.address, asksStatus ? "/status/" : `/overview/${query}`, (body) => {
      asking -= 1;
      server.isAsked = false;
      const answer = body === null ? null : answerOf(body);
      if (answer === null) failed(server);
      else came(server, answer, asksStatus);
    });
  }

  function failed(server: Asked): void {
    server.failures += 1;
    server.asksStatus = !server.asksStatus;
    if (server.failures >= FAILURES_MAX) change(server, "silent", server.text);
  }

  function came(server: Asked, answer: Answer, isStatus: boolean): void {
    // A server that was busy once has told more than its status page does.
    const isLess = isStatus && answer.run !== null && answer.run === server.run;
    server.failures = 0;
    server.asksStatus = false;
    server.heard = wall();
    server.run = answer.run;
    change(server, answer.run === run ? "self" : "answers", isLess ? server.text : answer.text);
  }

  function change(server: Asked, state: ServerState, text: string | null): void {
    if (server.state === state && server.text === text) return;
    server.state = state;
    server.text = text;
    server.changed = ++changes;
  }

  /** Those that some browser shows, in one order for all: equal questions have equal answers. */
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
    answer(question) {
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
  const nothing = { text: null, query: "", heard: null, run: null, isAsked: false, failures: 0, changed: 0 };
  return { address, name: address, state: "unasked", askedAt: -UNASKED_MS, asksStatus: false, ...nothing };
}

type Answer = { readonly run: string | null; readonly text: string };

/** The members that browsers know, as JSON; null of what is no object. */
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
