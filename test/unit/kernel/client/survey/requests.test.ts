/** Tests how many requests a survey sends, when it gives up, and what it concludes from incomplete responses. */
import { expect, test } from "vitest";
import { digestOfPeers } from "../../../../../kernel/boundary/status/peer-digest.ts";
import { parseRelayRequest, printRelayResponse } from "../../../../../kernel/boundary/status/relay.ts";
import {
  createSurvey,
  isRetrying,
  readableAddressesOf,
  step,
  surveyResults,
  wakeAt,
} from "../../../../../kernel/client/survey/survey.ts";
import { unaddressedPeers } from "../../../../../kernel/client/survey/unaddressed-peers.ts";

const [WALL, DAY_MS] = [1e12, 86_400_000];
const addressOf = (n) => `10.0.0.${n}:1`;
const numberOf = (address) => Number(/(\d+):/.exec(address)[1]);
const idOf = (n) => `${n}`.padStart(32, "0");
const ago = (ms) => new Date(WALL - ms).toISOString();
const REFUSED = { page: null, status: undefined, machine: undefined };
const TIMEOUT = { ...REFUSED, timedOut: true };
const failed = (status) => ({ page: null, status });

/**
 * Surveys a cluster through server 1. `direct`, `relayed` and `relay` return the fields in which a response differs from
 * a healthy one. `direct` and `relay` return null for a request that stays in flight. `status` adds to the status page of server 1.
 */
function survey({
  size = 2,
  direct = () => ({}),
  relayed = () => ({}),
  relay = () => ({}),
  status = {},
  seenMs = () => 0,
  silentAt = () => undefined,
  isReversed = false,
  prior = null,
  ...config
}) {
  const [now, requests] = [{ mono: 0, wall: WALL }, []];
  const state = createSurvey(
    { path: "/k/a", entryPoints: [addressOf(1)], deadlineMs: 9_000, holdings: false, ...config },
    now,
  );
  if (prior !== null) state.priorContact.set(addressOf(2), prior);
  const count = (pattern) => requests.filter((each) => each.includes(pattern)).length;
  const respond = (n, path, fields) => {
    const peers = Array.from({ length: size }, (_, at) => ({
      machine: idOf(at + 1),
      address: addressOf(at + 1),
    })).toSpliced(n - 1, 1);
    const last_heard = ago(seenMs(count("1 /peers/")));
    const page = {
      "/status/": {
        machine_id: idOf(n),
        run: "r",
        peers: { digest: digestOfPeers(peers), silent: silentAt(n) },
        ...(n === 1 && status),
      },
      "/peers/": Object.fromEntries(
        peers.map(({ machine, address }) => [machine, { addr: address, name: "line", last_heard }]),
      ),
      "/base-dirs/": { "/k": {}, "/other": {}, invalid: {} },
    }[path];
    return fields && { page: page ?? {}, status: 200, machine: idOf(n), date: WALL + 7, ...fields };
  };
  const perform = ({ kind, op, name, address, path, extendedTimeout }) => {
    if (kind === "resolve") return requests.push("resolve") && { kind: "resolved", op, addresses: [name] };
    if (kind !== "http_get") return [];
    const [n, target] = [numberOf(address), parseRelayRequest(path)];
    requests.push(target ? `relay ${n} at ${now.mono}` : `${n} ${path}${extendedTimeout ? " extended" : ""}`);
    const pages = target?.pages.map((each) => respond(numberOf(target.address), each, relayed(each)));
    const response = target
      ? relay() && { page: printRelayResponse(pages), ...relay() }
      : respond(n, path, direct(n, path));
    return response
      ? { kind: "http_got", op, ...response, body: Buffer.from(JSON.stringify(response.page)) }
      : [];
  };
  while (!state.ended) {
    now.mono = wakeAt(state);
    const events = [{ kind: "wake" }];
    for (const event of events) {
      const responses = step(state, event, now).flatMap(perform);
      events.push(...(isReversed ? responses.toReversed() : responses));
    }
  }
  return { state, requests, count, ms: now.mono, rows: surveyResults(state) };
}

const second =
  (response, only = "") =>
  (n, path) =>
    n === 2 && path.includes(only) ? response : {};
const SILENT = { peers: { silent: [{ addr: addressOf(2), name: "lost" }] } };
const DOWN = { direct: second(TIMEOUT), relayed: () => TIMEOUT };
const BLOCKED = { direct: second(REFUSED) };

test.each([
  ["responds", {}, [1, 0, 0, 0, true]],
  ["has no optional pages", { direct: second(failed(500), "configs") }, [1, 0, 0, 0, true]],
  ["refuses a page", { direct: second(failed(499), "status") }, [1, 0, 1, 0, true]],
  ["fails a page quickly", { direct: second(failed(500), "status") }, [5, 4, 1, 0, true]],
  ["times out on a page", { direct: second(TIMEOUT, "status") }, [2, 1, 1, 0, true]],
  ["is down", DOWN, [2, 1, 2, 0, false]],
  ["is down according to its peers too", { ...DOWN, status: SILENT }, [2, 0, 1, 0, false]],
  [
    "is silent and refuses the relay",
    { ...BLOCKED, relayed: () => REFUSED, status: SILENT },
    [2, 0, 2, 0, false],
  ],
  ["was down in an earlier survey", { direct: second(null), down: [addressOf(2)] }, [1, 0, 0, 500, false]],
  [
    "was down, but has begun to respond",
    { direct: second(null, "status"), down: [addressOf(2)] },
    [1, 0, 0, 9_000, false],
  ],
  ["has a relay that stays busy", { ...BLOCKED, relay: () => failed(503) }, [2, 1, 22, 5_000, false]],
  ["has a relay that fails", { ...BLOCKED, relay: () => failed(500) }, [2, 1, 2, 0, false]],
  [
    "is another machine for the relay",
    { direct: second(failed(403), "status"), relayed: () => ({ machine: idOf(9) }) },
    [1, 0, 1, 0, false],
  ],
])(
  "limits its attempts, extended timeouts, relayed requests and time for a server that %s",
  (_, network, expected) => {
    const { count, ms, rows } = survey(network);
    expect([count("2 /status/"), count("2 /status/ extended"), count("relay"), ms, rows[1].answered]).toEqual(
      expected,
    );
    expect(count("resolve")).toBe(rows[1].silence?.contact === "unreachable" ? 2 : 3);
  },
);

test.each([
  ["every server has responded", {}, true, undefined],
  ["a first request is in flight", { direct: second(null) }, false, true],
  ["a first relayed request is in flight", { ...BLOCKED, relay: () => null }, false, undefined],
  [
    "only a relay to a silent server remains",
    { direct: second(failed(403)), relay: () => null, status: SILENT },
    true,
    undefined,
  ],
])("has preliminary results only after each route was tried: %s", (_, network, isPreliminary, isUntried) => {
  const { state, rows } = survey(network);
  expect([isRetrying(state), rows[1].isUntried]).toEqual([isPreliminary, isUntried]);
});

test("contacts 32 servers at a time, and counts the others as untried", () => {
  const { count, rows } = survey({ size: 40, deadlineMs: 250, direct: (n) => (n === 1 ? {} : null) });
  expect([count("/status/"), rows.filter(({ isUntried }) => isUntried).length]).toEqual([33, 39]);
});

test.each([
  [8, {}, 8],
  [12, {}, 3],
  [12, { page: { machine_id: idOf(7) } }, 4],
  [12, { page: { machine_id: idOf(7), peers: { digest: idOf(0) } } }, 4],
])(
  "among %i servers, fetches further peer lists only for a small cluster or an unknown digest (%#)",
  (size, response, lists) => {
    const { count, rows } = survey({
      size,
      direct: (n, path) => (n === 7 && path === "/status/" ? response : {}),
    });
    expect([
      count("/peers/"),
      count("/cluster/configs/"),
      rows.filter(({ answered }) => answered).length,
    ]).toEqual([lists, 3, size]);
  },
);

test.each([
  [{ holdings: false }, ""],
  [{}, "/downloading/ /base-dirs/ /list-dir/k /downloading/"],
  [{ path: "/x/a" }, "/downloading/ /base-dirs/"],
  [{ path: null }, "/downloading/ /base-dirs/ /list-dir/k /list-dir/other /downloading/"],
  [{ history: true }, "/history/k/a/"],
])("with %j, fetches only the listings that it needs", (config, pages) => {
  const { requests } = survey({ size: 1, holdings: true, ...config });
  expect(requests.flatMap((each) => /\/(down|base|list|hist).*/.exec(each)?.[0] ?? []).join(" ")).toBe(pages);
});

test("gives a direct request a head start of 250 ms once only relays have worked, and reads from the relay", () => {
  const { requests, rows } = survey({ size: 3, direct: (n) => [{}, REFUSED, null][n - 1] });
  expect(requests.filter((each) => each.startsWith("relay"))).toEqual(["relay 1 at 0", "relay 1 at 250"]);
  expect([rows, rows.slice(1)].map(readableAddressesOf)).toEqual([[addressOf(1)], [addressOf(1)]]);
  expect(rows[1].relayRoute).toEqual({
    relay: addressOf(1),
    target: { address: addressOf(2), machine: idOf(2) },
  });
  expect([rows[1].aheadMs, rows[1].relayedErrors, rows[0].relayRoute.relay]).toEqual([
    7,
    undefined,
    addressOf(1),
  ]);
  expect(survey({ size: 4, direct: (n) => [{}, REFUSED, null, {}][n - 1] }).count("relay")).toBe(1);
});

test.each([
  [404, "target_too_old"],
  [426, "target_closed"],
  [403, undefined],
  [undefined, undefined],
])("explains the relayed status %s as %s", (status, obstacle) => {
  const { silence, relayedErrors } = survey({ ...BLOCKED, relayed: () => failed(status) }).rows[1];
  expect([silence.relayObstacle, relayedErrors && [...new Set(relayedErrors.values())]]).toEqual([
    obstacle,
    status && [status],
  ]);
});

test("distrusts a discovered address at which two machines respond", () => {
  const { rows } = survey({ direct: second({ machine: idOf(9) }, "peers"), relayed: () => REFUSED });
  expect(rows[1]).toMatchObject({ answered: false, isMisrouted: true, aheadMs: null });
});

test.each([
  ["was seen within 90 s of its peer's clock", { seenMs: () => 89_992 }, { isHeard: true }],
  ["was seen 90 s ago", { seenMs: () => 89_993 }, { isHeard: false }],
  ...[9_999, 10_000].map((up) => [
    `is missed by a peer that is ${up} ms old`,
    { seenMs: () => DAY_MS, status: { ...SILENT, process: { start_time: 5, timestamp: 5 + up } } },
    { isHeard: up < 10_000, silence: { isGone: false } },
  ]),
  [
    "was seen over a day ago",
    { seenMs: () => DAY_MS + 1 },
    { silence: { isGone: true, name: "lost", by: null } },
  ],
  ["is seen again 5 ms later", { seenMs: (nth) => -5 * nth }, { silence: { contact: "unreachable" } }],
  [
    "is seen again 6 ms later",
    { seenMs: (nth) => -6 * nth },
    { silence: { contact: "udp_only", since: ago(-12) } },
  ],
])("diagnoses an unresponsive server that %s", (_, network, row) => {
  expect(survey({ ...DOWN, status: SILENT, ...network }).rows[1]).toMatchObject(row);
});

test.each([
  [{ peers: { known: 1, resolved: true } }, []],
  [{ peers: { known: 2 } }, null],
  [{ peers: { known: 2, copies: [{ addr: addressOf(2) }] } }, []],
  [{ peers: { resolved: false } }, null],
  [{ hostname: "self", peers: { resolved: false, unresolved: ["self", "line", "other"] } }, ["other"]],
  [{ peers: { resolved: false }, problems: [{ about: "peer other", what: "" }] }, ["other"]],
  [{ peers: { silent: [{ addr: "127.0.0.2:1", name: "local" }] } }, ["local"]],
])("counts the members without an address only from a complete peer list: %j", (status, names) => {
  const { state } = survey({ ...DOWN, direct: second(TIMEOUT, "peers"), status });
  expect(unaddressedPeers(state)).toEqual(names);
});

test.each([
  [[1_249], "wake"],
  [[1_250, 2_249, 2_250], "wake"],
  [[1_250, 9_000], "wake"],
  [[1], "stop"],
])("extends its deadline once after a pause of a second, and ends at the last of %j (%s)", (times, kind) => {
  const state = createSurvey({ path: null, entryPoints: ["host"], deadlineMs: 500 }, { mono: 0, wall: 0 });
  step(state, { kind: "wake" }, { mono: 0, wall: 0 });
  expect(isRetrying(state)).toBe(false);
  const effects = [...times, 9_999].map((mono) => step(state, { kind }, { mono, wall: 0 }));
  expect(effects).toEqual([...times.slice(1).map(() => []), [{ kind: "stopped" }], []]);
});

test.each([
  ["one process", ["b"], [1, 1], [[2, false]]],
  ["a restarted server", ["a", "b"], [2, 1], [[2, false]]],
  [
    "two servers",
    ["a", "a"],
    [2, 2],
    [
      [1, true],
      [1, true],
    ],
  ],
])("recognises %s behind two addresses with the same machine ID", (_, runs, requests, expected) => {
  const { rows, count } = survey({
    size: 1,
    entryPoints: [1, 2].map(addressOf),
    direct: (n, path) => ({
      machine: idOf(1),
      page: path === "/status/" ? { machine_id: idOf(1), run: n === 1 ? runs.shift() : "b" } : {},
    }),
  });
  expect(rows.map(({ addresses, isCopy }) => [addresses.length, isCopy])).toEqual(expected);
  expect([count("1 /status/"), count("2 /status/")]).toEqual(requests);
});

test("does not count an entry point at which different machines respond", () => {
  const { rows } = survey({ direct: (_, path) => (path === "/status/" ? {} : { machine: idOf(2) }) });
  expect(rows.map(({ address }) => address)).toEqual([addressOf(2)]);
});

/** Server 2 is an older release, which identifies itself only in the body of its status page. */
const older = (n) => (at, path) =>
  at === 2 ? { machine: undefined, ...(path === "/status/" && { page: { machine_id: idOf(n) } }) } : {};
test.each([
  [2, { answered: true, aheadMs: 7 }],
  [9, { answered: false, silence: { contact: "unreachable" }, isMisrouted: true }],
])("withholds an older server's pages until its late status page names machine %i", (n, row) => {
  const { rows, count } = survey({ direct: older(n), relayed: () => REFUSED, isReversed: true });
  expect([rows[1], count("2 /peers/")]).toMatchObject([row, 1]);
});

test.each([
  [404, true],
  [500, false],
])("the status %i of a history page means that the server keeps none: %s", (status, answered) => {
  const { rows } = survey({
    history: true,
    direct: second(failed(status), "history"),
    relayed: () => REFUSED,
  });
  expect(rows[1]).toMatchObject({ answered, versions: null });
});

test("reports nothing from the pages of a server that has failed to send the others", () => {
  const status = { ...SILENT, features: ["votes"], problems: [{ about: "network", what: "" }] };
  const rowOf = (response) =>
    survey({
      status,
      direct: (_, path) => (path === "/peers/" ? response : {}),
      relayed: () => REFUSED,
      size: 1,
      path: null,
    }).rows.find(({ address }) => address === addressOf(1));
  expect(rowOf({})).toMatchObject({
    features: ["votes"],
    problems: [{}],
    reportsSilentPeers: true,
    aheadMs: 7,
  });
  expect(rowOf(failed(403))).toMatchObject({
    features: [],
    problems: [],
    reportsSilentPeers: false,
    aheadMs: null,
  });
});

test.each([
  [0, true],
  [4, true],
  [5, false],
])(
  "a copied peer list is a sighting unless it reports silence: with %i of 9 such reports, %s",
  (reports, isHeard) => {
    const { rows, count } = survey({
      size: 10,
      silentAt: (n) => (n > 10 - reports ? SILENT.peers.silent : []),
    });
    expect([rows[1].isHeard, count("/peers/")]).toEqual([isHeard, 3]);
  },
);

const FROZEN = { size: 3, direct: second(null), relay: () => null, seenMs: () => 6_000, skipsUnheard: true };

test.each([
  [500, "no peer hears it", {}],
  [0, "it was down before", { prior: "down" }],
  [250, "it responds through a relay", { relay: () => ({}) }, true],
  [9_000, "a peer hears it again", { prior: "down", seenMs: () => 4_000 }],
  [9_000, "it has accepted the upload", { prior: "up" }],
  [9_000, "gossip is rare in a large cluster", { size: 8 }],
  [9_000, "only a minority responds", { direct: (n) => (n === 1 ? {} : null) }],
  [9_000, "the caller needs every server", { skipsUnheard: false }],
])("waits %i ms for an unresponsive server if %s", (expected, _, options, answered = false) => {
  const { ms, rows } = survey({ ...FROZEN, ...options });
  expect([ms, rows.every((each) => each.answered)]).toEqual([expected, answered]);
});

test.each([
  [true, { direct: second(failed(401)), relayed: () => TIMEOUT }],
  [true, { ...BLOCKED, relayed: () => failed(401) }],
  [undefined, { direct: second(failed(401)) }],
  [undefined, DOWN],
])("finds a server that refuses the keys on either route (%#)", (expected, options) => {
  expect(survey(options).rows[1].refusesKeys).toBe(expected);
});

test.each([
  ["was served before the hook failed", 1, 2],
  ["has the failure", 0, 1],
  ["never has the failure", 9, 2],
])("fetches the status page at most once more if it %s", (_, healthyPages, requests) => {
  const image = "ab".repeat(32);
  const problem = {
    code: "after_failed",
    about: "/k/a",
    what: "failed",
    fields: { image, detail: "exit code 2" },
  };
  const history = { versions: [{ image, state: "present", after_failed: true }] };
  let served = 0;
  const direct = (_server, path) =>
    path === "/status/"
      ? { page: { machine_id: idOf(1), problems: served++ < healthyPages ? [] : [problem] } }
      : path.startsWith("/history/")
        ? { page: history }
        : {};
  const { count, rows } = survey({ size: 1, history: true, direct });
  expect([count("1 /status/"), rows[0].problems.length]).toEqual([requests, Number(healthyPages < requests)]);
});
