/** Tests the reports that a watcher derives from the status pages of a server that does not push them. */
import { expect, test } from "vitest";
import { createPollMemory, pollServer } from "../../../../../kernel/client/watch/version-poller.ts";

const [PATH, NEWEST, LIST, HISTORY] = ["/k/a", "/newest/?path=/k/a", "/list-dir/k", "/history/k/a/"];
const [image, OTHER] = ["a".repeat(64), "b".repeat(64)];
const iso = (ms) => new Date(ms).toISOString();
const ENTRY = { image, signatures: [{ timestamp: iso(5) }] };
const EMPTY = { kind: "served", version: null, root: null, peers: [] };
const served = (fields) => ({
  ...EMPTY,
  root: "/srv",
  version: { image, signed: 5, annotations: { message: "m" }, ...fields },
});
const PAGES = {
  [NEWEST]: { [PATH]: ENTRY },
  "/downloading/": {},
  "/configs/": { k: { directory: "/srv" } },
  [HISTORY]: { versions: [{ image: OTHER }, { image, record: { message: "m" } }] },
};

/** Each value in `changes` is a page, an HTTP status or "timeout". */
function poll(changes, last = null, memory = createPollMemory(), now = 0) {
  const [routine, requests] = [pollServer(memory, new Map([[PATH, last]]), now), []];
  let next = routine.next();
  while (!next.done) {
    requests.push(next.value);
    const page = { ...PAGES, ...changes }[next.value] ?? 404;
    const failure = page === "timeout" ? { timedOut: true } : { status: page };
    next = routine.next(typeof page === "object" ? { page, date: 60_000 } : { page: null, ...failure });
  }
  return { requests, report: next.value && next.value.paths.get(PATH), isIsolated: next.value?.isIsolated };
}

test.each([
  [{}, served()],
  [{ [NEWEST]: "timeout" }, null],
  [{ [NEWEST]: { [PATH]: null } }, EMPTY],
  [{ [NEWEST]: 404, [LIST]: { a: ENTRY } }, served()],
  [{ [NEWEST]: 404, [LIST]: "timeout" }, null],
  [{ [NEWEST]: 404, [LIST]: 401 }, { kind: "refused" }],
  [{ [NEWEST]: 404 }, EMPTY],
  [{ [NEWEST]: 404, "/configs/": 500 }, null],
  [{ [NEWEST]: 404, "/configs/": 403 }, { kind: "not_configured" }],
  [{ [NEWEST]: 404, "/configs/": {} }, { kind: "not_configured" }],
  [{ [NEWEST]: 404, "/configs/": { k: { num_levels: 5 } } }, { kind: "not_configured" }],
  [{ "/downloading/": 403 }, { kind: "refused" }],
  [{ "/downloading/": 500 }, null],
  [{ "/downloading/": { [PATH]: {} } }, EMPTY],
  [{ [HISTORY]: "timeout" }, null],
  [{ [HISTORY]: 404 }, served({ annotations: {} })],
])("reports a version, a refusal or a failure for the pages %j", (changes, report) => {
  expect(poll(changes).report).toEqual(report);
});

test("keeps the last report while the version is unchanged or unknown", () => {
  expect(poll({}, served()).requests).toEqual([NEWEST, "/downloading/", "/peers/"]);
  for (const last of [served({ signed: 4 }), served({ image: OTHER })]) {
    expect(poll({}, last).report).toEqual(served());
    expect(poll({ "/downloading/": { [PATH]: {} } }, last).report).toEqual(last);
  }
});

test.each([
  [404, {}, LIST],
  [404, 404, NEWEST],
  [{}, {}, NEWEST],
])("after %j for the path and %j for its listing, starts the next poll with %s", (newest, list, first) => {
  const memory = createPollMemory();
  poll({ [NEWEST]: newest, [LIST]: list }, null, memory);
  expect(poll({}, null, memory).requests[0]).toBe(first);
});

test("requests a page that several paths need only once", () => {
  const routine = pollServer(
    createPollMemory(),
    new Map([
      [PATH, null],
      ["/k/b", null],
    ]),
    0,
  );
  expect([1, 2, 3, 4].map(() => routine.next({ page: {} }).value)).toEqual([
    `${NEWEST}&path=/k/b`,
    LIST,
    "/downloading/",
    "/peers/",
  ]);
});

test("lists the peers that serve the directory or have not announced their configuration", () => {
  const peers = { a: { addr: "A" }, b: { addr: "B" }, c: { addr: "C" } };
  const configs = { a: { configs: ["/k"] }, b: { configs: ["/other"] }, c: { configs: [] } };
  expect(poll({ "/peers/": peers, "/cluster/configs/": configs }).report.peers).toEqual(["A", "C"]);
});

test.each([
  [iso(55_000), {}, false],
  [iso(54_999), {}, true],
  [null, {}, false],
  [null, { problems: [{ about: "network" }] }, true],
  [null, { problems: [{ about: "peer A" }] }, true],
  [null, { peers: { silent: [{ since: null }, { since: null }] } }, true],
  [null, { peers: { silent: [{ since: iso(0) }, { since: iso(0) }] } }, false],
])(
  "derives isolation from a peer seen at %s and the status %j, and rechecks it sooner",
  (last_heard, status, isIsolated) => {
    const memory = createPollMemory();
    const pollAt = (now) =>
      poll({ "/peers/": { a: { addr: "A", last_heard } }, "/status/": status }, null, memory, now);
    expect(pollAt(0).isIsolated).toBe(isIsolated);
    expect([9_999, 10_000].map((now) => pollAt(now).requests.includes("/peers/"))).toEqual([
      isIsolated,
      true,
    ]);
  },
);
