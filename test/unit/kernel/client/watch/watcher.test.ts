/** Tests the watcher step by step: its requests, timers and failover. Servers are identified by their last octet, plus 10 for a fresh connection. */
import { expect, test } from "vitest";
import * as watcher from "../../../../../kernel/client/watch/watcher.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";

const IDLE_MS = 3_600_000;
const addressOf = (n) => `10.0.0.${n}:1`;
const imageOf = (n) => `${n}`.repeat(64);
const served = (signed, fields = {}, image = signed) => ({
  kind: "served",
  version: { image: imageOf(image), signed, annotations: {} },
  root: null,
  peers: [],
  ...fields,
});

/** Subscribes to `/k/a` at a host with these addresses. Each action returns its effects as text. */
function watch(servers = [1], options = {}, isLocal = () => false) {
  const state = watcher.createWatcher({ entryPoints: ["host"], features: ["watch"], isLocal });
  const [now, conns, requests, ops] = [{ mono: 0, wall: 0 }, [], [], {}];
  const print = ({ kind, conn, op, address, bytes, path, isFresh, isOneOff }) => {
    ops[kind] = op;
    if (kind === "http_get") expect(isOneOff).toBe(true);
    if (conn === undefined) return path ?? kind;
    const n = address ? Number(/(\d+):/.exec(address)[1]) + (isFresh ? 10 : 0) : conns.indexOf(conn);
    if (kind === "dial") [conns[n], requests[n]] = [conn, []];
    if (kind !== "send_frame") return `${kind} ${n}`;
    const { id, request } = decodeFrame(bytes).message;
    requests[n].push(id);
    return ["watch", n, ...request.add, ...request.remove.map((each) => `-${each}`)].join(" ");
  };
  const feed = (event) => watcher.step(state, event, now).map(print).join(", ");
  const on = (n, kind, fields) => feed({ kind, conn: conns[n], ...fields });
  const respond = (n, response, id = requests[n].shift()) =>
    on(n, "frame", { bytes: encodeFrame({ kind: "response", id, response }) });
  const wake = (mono = now.mono) => ((now.mono = mono), feed({ kind: "wake" }));
  const resolve = (...found) => feed({ kind: "resolved", op: ops.resolve, addresses: found.map(addressOf) });
  const open = (n, offer = "watch") => on(n, "conn_open", { offer });
  const close = (n, why = "silent") => on(n, "conn_closed", { why });
  const push = (n, report, isIsolated = false, path = "/k/a") =>
    respond(n, { type: "Watch", report: { isIsolated, paths: new Map([[path, report]]) } });
  const serve = (n, ...report) => (open(n), push(n, ...report));
  const page = (fields) => feed({ kind: "http_got", op: ops.http_get, body: null, ...fields });
  const add = (path = "/k/a") => watcher.subscribe(state, path, options, now);
  const first = add();
  expect([wake(), wake(), resolve(...servers)]).toEqual(["resolve", "", "dial 1"]);
  return { state, first, add, wake, resolve, on, open, close, respond, push, serve, page };
}

test("delivers each newer image once, with its predecessor and source", () => {
  const { state, first, open, push, wake } = watch([1, 2]);
  expect([open(1), first.start, push(1, served(2)), first.start]).toEqual([
    "watch 1 /k/a",
    "pending",
    "watch 1",
    "ok",
  ]);
  const source = { address: addressOf(1), isFallback: false, report: served(2) };
  expect(watcher.takeChange(first)).toEqual({ ...served(2).version, old: null, source });
  state.changed.clear();
  expect([wake(), state.changed.size, watcher.takeChange(first)]).toEqual(["", 0, null]);
  push(1, served(3));
  expect([state.changed.has(first), watcher.takeChange(first).old]).toEqual([true, imageOf(2)]);
});

test.each([
  [{}, [2, null, null, null, 5]],
  [{ onlyNew: true }, [null, null, null, null, 5]],
  [{ reportsResigning: true }, [2, 4, null, null, 5]],
])("with the options %j, delivers the signatures %j", (options, expected) => {
  const { first, open, push } = watch([1], options);
  open(1);
  const reports = [served(2), served(4, {}, 2), served(3), served(0, { version: null }), served(5)];
  expect(reports.map((each) => (push(1, each), watcher.takeChange(first)?.signed ?? null))).toEqual(expected);
});

test("starts a subscription only from the response to a request that followed it", () => {
  const { add, serve, push, wake } = watch();
  serve(1, served(1));
  const second = add();
  expect([wake(), push(1, served(1)), second.start, watcher.takeChange(second)]).toEqual([
    "watch 1 /k/a",
    "",
    "pending",
    null,
  ]);
  expect([push(1, served(2)), watcher.takeChange(second).signed]).toEqual(["watch 1", 2]);
});

test("keeps at most two requests outstanding, and releases a path and a connection after their last subscriber", () => {
  const { state, first, add, serve, push, wake } = watch();
  const twin = add();
  serve(1, served(1));
  const other = add("/k/b");
  const leave = (subscription) => (watcher.unsubscribe(state, subscription), wake());
  expect([leave(twin), leave(first), state.changed.size]).toEqual(["watch 1 /k/b", "", 0]);
  expect([push(1, served(1)), push(1, served(1), false, "/k/b")]).toEqual(["watch 1 -/k/a", ""]);
  expect([leave(other), wake(), watcher.wakeAt(state)]).toEqual(["close 1", "", IDLE_MS]);
  add();
  expect(leave(first)).toBe("dial 1");
});

test("does not report to a subscription that ended before its first result", () => {
  const { state, first, add, serve } = watch();
  watcher.unsubscribe(state, add());
  serve(1, served(1));
  expect([...state.changed]).toEqual([first]);
});

test.each([
  ["refused", "not_configured", "may_not_read", "refused"],
  ["not_configured", "refused", "may_not_read", "refused"],
  ["not_configured", "not_configured", "nothing_there", "not_configured"],
])("after the reports %s and %s, starts with %s", (one, two, start, status) => {
  const { first, serve } = watch([1, 2]);
  expect([serve(1, { kind: one }), first.start, first.watched.status]).toEqual([
    "watch 1, dial 2",
    "pending",
    "live",
  ]);
  serve(2, { kind: two });
  expect([first.start, first.watched.status]).toEqual([start, status]);
});

test.each([
  ["isolated", {}, true],
  ["stuck", { isStuck: true }, false],
])("supplements a server that is %s with a peer, until it has caught up", (_, fields, isIsolated) => {
  const { first, serve, push } = watch();
  expect([
    serve(1, served(1, { ...fields, peers: [1, 2, 3].map(addressOf) }), isIsolated),
    first.start,
  ]).toEqual(["watch 1, dial 2", "pending"]);
  expect(serve(2, served(2))).toBe("watch 2");
  expect(watcher.takeChange(first).source).toMatchObject({ address: addressOf(2), isFallback: true });
  expect([push(1, served(1)), push(1, served(2))]).toEqual(["watch 1", "watch 1, close 2"]);
});

test("gives a local server only local fallbacks, and takes none from a fallback", () => {
  const { serve } = watch([1], {}, (address) => address !== addressOf(2));
  expect(serve(1, served(1, { peers: [2, 3].map(addressOf) }), true)).toBe("watch 1, dial 3");
  expect(serve(3, served(1, { peers: [addressOf(4)] }), true)).toBe("watch 3");
});

test("stops searching after eight isolated servers", () => {
  const { serve } = watch([1, 2, 3, 4, 5, 6, 7, 8, 9]);
  expect([1, 2, 3, 4, 5, 6, 7, 8].map((n) => serve(n, served(1), true)).slice(-2)).toEqual([
    "watch 7, dial 8",
    "watch 8",
  ]);
});

test("reports an isolation after three seconds, and its end at once", () => {
  const { state, first, serve, push, wake } = watch();
  serve(1, served(1), true);
  state.changed.clear();
  expect([wake(2_999), first.watched.status, watcher.wakeAt(state)]).toEqual(["", "live", 3_000]);
  expect([wake(3_000), first.watched.status, state.changed.size]).toEqual(["dial 11", "isolated", 1]);
  expect([push(1, served(1)), first.watched.status]).toEqual(["close 11, watch 1", "live"]);
});

test("redials after 15 seconds without data, and reports an outage only if that fails too", () => {
  const { first, on, open, push, wake } = watch();
  open(1);
  expect([wake(14_999), push(1, served(1)), wake(20_000), on(1, "arriving"), wake(34_999)]).toEqual([
    "",
    "watch 1",
    "",
    "",
    "",
  ]);
  expect([wake(35_000), open(1), first.watched.status]).toEqual([
    "close 1, resolve, dial 1",
    "watch 1 /k/a",
    "live",
  ]);
  expect([wake(50_000), first.watched.status]).toEqual(["close 1, dial 1", "silent"]);
});

test("retries every second without a server, and every five seconds with one", () => {
  const { first, serve, open, close, wake } = watch([1, 2]);
  expect([close(1), wake(999), wake(1_000), close(1)]).toEqual(["dial 2", "", "dial 1", ""]);
  expect([serve(2, served(1)), first.start, wake(5_999), wake(6_000)]).toEqual([
    "watch 2",
    "ok",
    "",
    "dial 1",
  ]);
  expect([close(1), close(2, "closed"), first.watched.status]).toEqual(["", "resolve, dial 2", "live"]);
  expect([open(2), close(2), first.watched.status]).toEqual(["watch 2 /k/a", "", "silent"]);
});

test("polls for the reason if a redial is closed before its first response", () => {
  const { first, serve, open, close, page, wake } = watch();
  serve(1, served(1));
  wake(1_000);
  close(1, "closed");
  expect([open(1), close(1, "closed"), first.status]).toEqual([
    "resolve, watch 1 /k/a",
    "/newest/?path=/k/a",
    "live",
  ]);
  expect([page({ status: 403 }), page({ status: 403 }), first.status]).toEqual([
    "/list-dir/k",
    "",
    "refused",
  ]);
});

test("keeps its addresses after a failed lookup, and drops those that a later lookup omits", () => {
  const { close, wake, resolve } = watch();
  expect([close(1), wake(1_000), resolve(), wake(1_999), wake(2_000), resolve(2)]).toEqual([
    "",
    "resolve, dial 1",
    "",
    "",
    "resolve",
    "close 1, dial 2",
  ]);
});

test("fails a start after 30 seconds of timeouts, but at once after a later refusal", () => {
  const { state, first, add, close, page, wake } = watch();
  close(1);
  expect([29_999, 30_000].map((ms) => (wake(ms), first.start))).toEqual(["pending", "unreachable"]);
  const refuse = (fields) => [close(1, "refused"), page(fields), page(), page()];
  const second = add();
  refuse();
  expect([second.start, state.changed.has(second)]).toEqual(["unreachable", true]);
  wake(31_000);
  const third = add();
  refuse({ timedOut: true });
  expect(third.start).toBe("pending");
});

const report = (...paths) => ({ type: "Watch", report: { isIsolated: false, paths: new Map(paths) } });
test.each([
  ["does not have the feature", 300_000, "votes", () => ""],
  [
    "has too many watches",
    300_000,
    "watch",
    (w) => w.respond(1, { type: "Error", text: "too_many_watches" }),
  ],
  ["returns another error", 5_000, "watch", (w) => w.respond(1, { type: "Error", text: "no" })],
  ["omits a requested path", 5_000, "watch", (w) => w.respond(1, report())],
  ["responds to another request", 5_000, "watch", (w) => w.respond(1, report(["/k/a", served(1)]), 999)],
  ["sends a malformed frame", 5_000, "watch", (w) => w.on(1, "frame", { bytes: new Uint8Array(1) })],
])("polls a server that %s for %i ms", (_, ms, offer, misbehave) => {
  const w = watch();
  const refuse = () => [w.page({ status: 403 }), w.page({ status: 403 })];
  expect(w.open(1, offer) + misbehave(w)).toContain("close 1, /newest/?path=/k/a");
  expect([...refuse(), w.first.start]).toEqual(["/list-dir/k", "", "may_not_read"]);
  expect([w.wake(ms - 1_000), ...refuse(), w.wake(ms - 1), w.wake(ms)]).toEqual([
    "resolve, dial 11, /newest/?path=/k/a",
    "/list-dir/k",
    "",
    "",
    "dial 1",
  ]);
});

test("polls a slow server less often, but at once for a new subscription", () => {
  const { state, add, open, page, wake } = watch();
  open(1, "votes");
  expect([wake(1_000), page({ op: 0 }), page({ status: 403 }), page({ status: 403 })]).toEqual([
    "",
    "",
    "/list-dir/k",
    "resolve",
  ]);
  expect([wake(4_000), watcher.wakeAt(state)]).toEqual(["dial 11", 21_000]);
  add();
  expect(wake()).toBe("/newest/?path=/k/a");
});

test("ignores a notification, and repeats its connection and lookup after a suspension", () => {
  const { state, first, on, serve, wake } = watch();
  serve(1, served(1), true);
  const bytes = encodeFrame({
    kind: "notification",
    notification: { type: "PublishImage", image: imageOf(1) },
  });
  expect([on(1, "frame", { bytes }), wake(4_999), wake(5_000)]).toEqual(["", "dial 11", "resolve"]);
  watcher.suspend(state);
  expect([watcher.takeChange(first), wake(), serve(1, served(1), true)]).toEqual([
    null,
    "dial 1",
    "resolve, watch 1",
  ]);
});

const NONE = served(0, { version: null });

/** Delivers version 5, and then reconnects at the time 10,000 to a server that reports `report`. */
function restoredTo(report, servers = [1]) {
  const w = watch(servers);
  w.serve(1, served(5));
  watcher.takeChange(w.first);
  w.wake(10_000);
  w.close(1, "closed");
  w.serve(1, report);
  return w;
}

test.each([
  ["an older version", served(2), "behind"],
  ["no version", NONE, "behind"],
  ["the same image with an older signature", served(2, {}, 5), "live"],
])("decides after five seconds whether a server that returns with %s is behind", (_, report, status) => {
  const { state, first, wake } = restoredTo(report);
  wake(14_999);
  expect(first.status).toBe("live");
  state.changed.clear();
  wake(15_000);
  expect([first.status, state.changed.has(first), watcher.takeChange(first)]).toEqual([
    status,
    status === "behind",
    null,
  ]);
});

test.each([5, 6])(
  "stays behind through a reconnection and a deletion, until a server has version %i",
  (version) => {
    const { first, serve, close, push, wake } = restoredTo(served(2));
    const actions = [
      () => wake(15_000),
      () => close(1, "closed"),
      () => serve(1, served(3)),
      () => push(1, NONE),
      () => push(1, served(version)),
    ];
    expect(actions.map((act) => (act(), first.status))).toEqual([
      "behind",
      "behind",
      "behind",
      "behind",
      "live",
    ]);
  },
);

test("does not report the end of an outage if the server returns with an older version", () => {
  const { first, serve, close, wake } = restoredTo(served(5));
  const actions = [
    () => (wake(20_000), close(1, "closed"), close(1)),
    () => (wake(21_000), serve(1, served(2))),
    () => wake(25_999),
    () => wake(26_000),
  ];
  expect(actions.map((act) => (act(), first.status))).toEqual(["silent", "silent", "silent", "behind"]);
});

test("starts a new subscription from the restored version, without a warning", () => {
  const { first, add, push, wake } = restoredTo(served(2));
  const second = add();
  wake();
  push(1, served(2));
  push(1, served(2));
  expect(watcher.takeChange(second).signed).toBe(2);
  wake(20_000);
  expect([first.status, second.status]).toEqual(["behind", "live"]);
});

test("tries the other servers before it reports that they are behind", () => {
  const { first, close, serve, wake } = restoredTo(served(2), [1, 2, 3]);
  expect([serve(2, served(2)), wake(15_000), first.status]).toEqual(["watch 2, dial 3", "", "live"]);
  close(3);
  expect(first.status).toBe("behind");
});

test.each([
  ["its version", served(5)],
  ["the version of a server that is catching up", served(2)],
])("does not warn about the deletion of %s, even after a reconnection", (_, report) => {
  const { first, serve, close, push, wake } = restoredTo(report);
  push(1, NONE);
  expect([wake(20_000), first.status]).toEqual(["", "live"]);
  close(1, "closed");
  serve(1, NONE);
  expect([wake(30_000), first.status]).toEqual(["", "live"]);
  push(1, served(6));
  watcher.takeChange(first);
  close(1, "closed");
  serve(1, NONE);
  wake(35_000);
  expect(first.status).toBe("behind");
});

test.each([
  ["isolated", served(5), true],
  ["stuck", served(5, { isStuck: true }), false],
  ["behind", served(2), false],
  ["refusing", { kind: "refused" }, false],
  ["not configured", { kind: "not_configured" }, false],
])("replaces the connection to a server that is %s, once a fresh one is better", (_, report, isIsolated) => {
  const { first, serve, push, wake } = restoredTo(served(5));
  push(1, report, isIsolated);
  expect([wake(12_999), wake(13_000)]).toEqual(["", "dial 11"]);
  expect([serve(11, served(6)), first.status]).toEqual(["close 1, watch 11", "live"]);
  expect([watcher.takeChange(first).signed, push(11, served(7)), wake(27_000)]).toEqual([6, "watch 11", ""]);
});

test("doubles the delay between fresh connections up to a minute, and ignores those that are no better", () => {
  const { first, serve, open, close, push, wake } = watch();
  serve(1, served(5), true);
  const outcomes = [
    () => close(11),
    () => serve(11, { kind: "refused" }),
    () => serve(11, served(5), true),
    () => (open(11), close(11, "closed")),
  ];
  const [times, statuses] = [[], new Set()];
  for (let seconds = 1; seconds <= 220; seconds++) {
    if (wake(seconds * 1_000).includes("dial 11")) outcomes[times.push(seconds) % outcomes.length]();
    expect(push(1, served(5), true)).toBe("watch 1");
    if (seconds >= 3) statuses.add(first.status);
  }
  expect([times, [...statuses]]).toEqual([[3, 9, 21, 45, 93, 153, 213], ["isolated"]]);
});

test("moves to an isolated server that has a newer version", () => {
  const { first, serve, wake } = watch();
  serve(1, served(5), true);
  wake(3_000);
  expect([serve(11, served(6), true), watcher.takeChange(first).signed]).toEqual(["close 1, watch 11", 6]);
});

test("opens fresh connections only to named hosts, and only while no server is healthy", () => {
  const { serve, push, wake } = watch();
  serve(1, served(5, { peers: [addressOf(2)] }), true);
  serve(2, served(5));
  expect([wake(4_000), push(2, served(5), true), wake(7_000)]).toEqual(["", "watch 2", "resolve, dial 11"]);
});

test("compares servers by all paths, including one that is added during the probe", () => {
  const { add, open, serve, push, wake } = watch();
  serve(1, { kind: "not_configured" });
  wake(3_000);
  open(11);
  add("/k/b");
  expect(wake()).toBe("watch 11 /k/b, watch 1 /k/b");
  push(1, { kind: "not_configured" });
  push(1, served(1), false, "/k/b");
  expect([push(11, served(1), true), push(11, { kind: "refused" }, true, "/k/b")]).toEqual(["", "close 11"]);
});
