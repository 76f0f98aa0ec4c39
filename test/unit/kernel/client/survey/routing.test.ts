/**
 * Tests how a survey reaches servers (directly, by retrying after a timeout, or through a relay) and which responses it
 * trusts.
 */
import { expect, test } from "vitest";
import {
  createSurvey,
  step,
  type SurveyConfig,
  surveyResults,
} from "../../../../../kernel/client/survey/survey.ts";
import type { Event } from "../../../../../kernel/boundary/event.ts";
import type { Address, MachineId, MonoMs, UnixMs, VPath } from "../../../../../kernel/core/model/ids.ts";
import {
  type PageResponse,
  parseRelayRequest,
  printRelayResponse,
} from "../../../../../kernel/boundary/status/relay.ts";
import { utf8Encode } from "../../../../../kernel/core/base/text.ts";

const ENTRY_POINT = "192.0.2.1:8000";
const TIMEOUT_MS = 2_000;
const FOREIGN_SERVER = 9_999;
const addressOf = (server: number): string => `10.0.${server >> 8}.${server & 255}:5`;
const idOf = (server: number) => String(server).padStart(32, "0") as MachineId;

/** The server that a connection reaches, or how it fails. */
type ConnectionOutcome = number | "dropped" | "refused";
type FakeNetwork = {
  readonly size?: number;
  /** Returns the outcome of the nth request to the entry point. */
  readonly entry?: (nth: number) => ConnectionOutcome;
  /** Returns the outcome of the client's nth direct request for a page of `server`. */
  readonly direct: (server: number, page: string, nth: number) => ConnectionOutcome;
  /** Returns the outcome of the relay's nth request to `server`. */
  readonly relayed?: (server: number, nth: number) => ConnectionOutcome | "busy";
  readonly old?: readonly number[];
  readonly config?: Partial<SurveyConfig>;
};

function respond(
  { size = 3, old = [] }: FakeNetwork,
  outcome: ConnectionOutcome,
  path: string,
): PageResponse {
  if (typeof outcome !== "number")
    return { page: null, ...(outcome === "dropped" ? { timedOut: true } : {}) };
  const others = Array.from({ length: size }, (_, at) => at + 1).filter((each) => each !== outcome);
  const peers = (outcome === FOREIGN_SERVER ? [FOREIGN_SERVER + 1] : others).map((each) => {
    return [idOf(each), { addr: addressOf(each), last_heard: "2030-01-01T00:00:00.000Z" }] as const;
  });
  const page = {
    "/status/": { machine_id: idOf(outcome), run: `run ${outcome}` },
    "/peers/": Object.fromEntries(peers),
    "/configs/": { site: {} },
    "/cluster/configs/": {},
    "/downloading/": {},
    "/history/site/a/": { versions: [] },
    "/base-dirs/": { "/site": {} },
    "/list-dir/site": { a: { image: String(outcome).padStart(64, "0") } },
  }[path];
  const header = old.includes(outcome) ? {} : { machine: idOf(outcome) };
  return { page: page ?? null, status: page === undefined ? 404 : 200, ...header };
}

/** Runs a survey in virtual time. Each row names the machine, how it responded, and whose image was attributed to it. */
function survey(network: FakeNetwork) {
  const { entry = () => 1, direct, relayed = (server) => server } = network;
  const at = (mono: number) => ({ mono: mono as MonoMs, wall: 0 as UnixMs });
  const config = { path: "/site/a" as VPath, entryPoints: [ENTRY_POINT], deadlineMs: 60_000, history: true };
  const state = createSurvey({ ...config, ...network.config }, at(0));
  const counts = new Map<string, number>();
  const nth = (key: string): number => counts.set(key, (counts.get(key) ?? 0) + 1).get(key) ?? 0;
  const serverAt = (address: string): number => {
    const [, , high = 0, low = 0] = address.split(/[.:]/).map(Number);
    return 256 * high + low;
  };

  function get(address: string, path: string): PageResponse {
    const outcome =
      address === ENTRY_POINT
        ? entry(nth(ENTRY_POINT))
        : direct(serverAt(address), path, nth(address + path));
    const request = typeof outcome === "number" ? parseRelayRequest(path) : null;
    if (request === null || network.old?.includes(outcome as number) === true)
      return respond(network, outcome, path);
    const target = relayed(serverAt(request.address ?? ""), nth(`relay ${request.address}`));
    if (target === "busy") return { page: null, status: 503 };
    return {
      page: printRelayResponse(request.pages.map((page) => respond(network, target, page))),
      status: 200,
    };
  }

  let queue: { readonly due: number; readonly event: Event }[] = [{ due: 0, event: { kind: "wake" } }];
  let elapsedMs = 0;
  while (!state.ended) {
    const [next, ...rest] = queue.toSorted((a, b) => a.due - b.due);
    if (next === undefined) throw new Error("the survey has no timer");
    [queue, elapsedMs] = [rest, next.due];
    if (next.event.kind === "wake") queue.push({ due: elapsedMs + 250, event: next.event });
    for (const effect of step(state, next.event, at(elapsedMs))) {
      if (effect.kind === "resolve")
        queue.push({
          due: elapsedMs,
          event: { kind: "resolved", op: effect.op, addresses: [effect.name as Address] },
        });
      if (effect.kind !== "http_get") continue;
      const { page, ...info } = get(effect.address, effect.path);
      const body = page === null ? null : utf8Encode(JSON.stringify(page));
      // The status page is the largest, so it arrives last.
      const delayMs = info.timedOut === true ? TIMEOUT_MS : effect.path === "/status/" ? 20 : 10;
      queue.push({ due: elapsedMs + delayMs, event: { kind: "http_got", op: effect.op, body, ...info } });
    }
  }
  const servers = surveyResults(state);
  const rows = servers.map(({ machine, answered, relayedBy, holdings }) => {
    const route = relayedBy === undefined ? "direct" : "relayed";
    return `${Number(machine)} ${answered ? `${route} ${Number(holdings[0]?.image)}` : "silent"}`;
  });
  return { rows: rows.toSorted(), servers, elapsedMs, counts };
}

const BEHIND_RELAY = ["1 direct 1", "2 relayed 2", "3 relayed 3"];
const ALL_DIRECT = ["1 direct 1", "2 direct 2", "3 direct 3"];

test("a survey relays no request through another server when every server responds directly", () => {
  const { rows, counts } = survey({ direct: (server) => server });
  expect(rows).toEqual(ALL_DIRECT);
  expect([...counts.keys()].filter((key) => key.includes("relay"))).toEqual([]);
});

test.each(["refused", "dropped"] as const)(
  "a survey relays its requests through a reachable server when direct connections are %s",
  (outcome) => {
    const { rows, elapsedMs } = survey({ direct: () => outcome });
    expect(rows).toEqual(BEHIND_RELAY);
    expect(elapsedMs).toBeLessThan(2 * TIMEOUT_MS);
  },
);

test("a survey of 100 servers whose direct connections time out waits for that timeout only once", () => {
  const { servers, elapsedMs } = survey({ size: 100, direct: () => "dropped" });
  expect(servers.filter(({ answered }) => answered)).toHaveLength(100);
  expect(elapsedMs).toBeLessThan(3 * TIMEOUT_MS);
});

test("reports a server as silent when the relay cannot reach it either", () => {
  const { rows } = survey({
    direct: () => "dropped",
    relayed: (server) => (server === 3 ? "dropped" : server),
  });
  expect(rows).toEqual(["1 direct 1", "2 relayed 2", "3 silent"]);
});

test.each(["/status/", "/list-dir/site", "/history/site/a/"])(
  "a survey retries its request for %s after a timeout, even though the server's other pages have arrived",
  (late) => {
    const { rows, servers } = survey({
      old: [1, 2, 3],
      direct: (server, page, nth) => (server === 2 && page === late && nth === 1 ? "dropped" : server),
    });
    expect(rows).toEqual(ALL_DIRECT);
    expect(servers.map(({ versions }) => versions)).toEqual([[], [], []]);
  },
);

test("a survey reports a server as silent, not as having no versions, when its history page never arrives", () => {
  const { rows } = survey({
    old: [1, 2, 3],
    direct: (server, page) => (server === 2 && page.startsWith("/history/") ? "dropped" : server),
  });
  expect(rows).toContain("2 silent");
});

test.each(["dropped", "busy"] as const)(
  "a survey retries a relayed request after the first attempt was %s",
  (first) => {
    expect(
      survey({ direct: () => "refused", relayed: (server, nth) => (nth === 1 ? first : server) }).rows,
    ).toEqual(BEHIND_RELAY);
  },
);

test("a survey with `prefersDirect` retries a timed-out direct request before it uses a relay", () => {
  const direct: FakeNetwork["direct"] = (server, page, nth) =>
    nth === 1 && !["/base-dirs/", "/downloading/", "/list-dir/site"].includes(page) ? "dropped" : server;
  expect(survey({ direct, config: { prefersDirect: true } }).rows).toEqual(ALL_DIRECT);
});

test.each([
  ["the entry point", 1, []],
  ["a server of another cluster", FOREIGN_SERVER, []],
  ["an older server of another cluster", FOREIGN_SERVER, [FOREIGN_SERVER]],
])(
  "a survey discards the direct responses and uses a relay when every server address leads to %s",
  (_, responder, old) => {
    expect(survey({ direct: () => responder, old }).rows).toEqual(BEHIND_RELAY);
  },
);

test("a survey accepts an unexpected machine ID at an address when a relayed request reaches the same machine", () => {
  const replaced = (server: number): number => (server === 3 ? 7 : server);
  expect(survey({ direct: replaced, relayed: replaced }).rows).toEqual([
    "1 direct 1",
    "2 direct 2",
    "7 direct 7",
  ]);
});

test("a survey attributes each status page to the right server when the entry point is a load balancer", () => {
  const entry = (nth: number): number => 1 + (nth % 3);
  expect(survey({ entry, direct: () => "refused" }).rows).toEqual([
    "1 relayed 1",
    "2 relayed 2",
    "3 relayed 3",
  ]);
  expect(survey({ entry, direct: (server) => server }).rows).toEqual(ALL_DIRECT);
});

test("a survey reports `relay_too_old` when the only reachable server is too old to relay requests", () => {
  const { servers } = survey({ old: [1], direct: () => "refused" });
  expect(servers.map(({ silence }) => silence?.relayObstacle)).toEqual([
    undefined,
    "relay_too_old",
    "relay_too_old",
  ]);
});

test("a survey keeps running when its deadline passed while the client process was paused", () => {
  const at = (mono: number) => ({ mono: mono as MonoMs, wall: 0 as UnixMs });
  const state = createSurvey({ path: null, entryPoints: [ENTRY_POINT], deadlineMs: 5_000 }, at(0));
  const endsAt = (mono: number): boolean =>
    step(state, { kind: "wake" }, at(mono)).some(({ kind }) => kind === "stopped");
  expect([0, 9_000, 20_000].map(endsAt)).toEqual([false, false, true]);
});
