import { expect, test } from "vitest";
import { addressOf, imageOf, machineOf } from "../../../node-rig.ts";
import {
  epochOf,
  grantOf,
  holding,
  idOf,
  PATH,
  readingOf,
  recordOf,
  startCluster,
  versionAt,
} from "./votes-rig.ts";

const ATTEMPT = { id: idOf("a"), first: 5, last: 5 };
const CHANGE = { attempt: ATTEMPT.id, oldTimestamp: null, waitMs: 400, isUnguarded: false };
const UPLOAD = {
  type: "ReplaceDir",
  path: PATH,
  oldImage: imageOf(1),
  ...versionAt(5),
  signatures: [new Uint8Array(64)],
  change: CHANGE,
};
const VERDICTS = ["granted", "wait", "stale_time", "stale_base"];

function reserve(replies, options = {}, upload = {}) {
  const replyOf = (verdict) =>
    VERDICTS.includes(verdict) ? { result: { kind: "reservation", verdict } } : verdict;
  const cluster = startCluster({
    found: holding(1),
    reply: (to, { kind }) => kind === "reserve" && replyOf(replies[to - 1]),
    ...options,
  });
  cluster.wait(1);
  const response = cluster.request({ ...UPLOAD, ...upload }, { waitMs: 450 });
  const isAdmitted = cluster.rig.pending.some(({ request }) => request.kind === "put_promise");
  return {
    ...cluster,
    outcome: isAdmitted ? "admitted" : `${response.reason} after ${cluster.rig.now().mono - 1} ms`,
  };
}

test.each([
  [["granted", "pending"], "admitted"],
  [["stale_base", "granted"], "admitted"],
  [["stale_time", "stale_base"], "replace_doesnt_match_index after 0 ms"],
  [["stale_time", "io"], "older_than_present after 0 ms"],
  [["stale_time", "pending"], "older_than_present after 150 ms"],
  [["stale_base", "wait"], "already_uploading_different_version after 400 ms"],
  [["pending", "pending"], "no_majority after 400 ms"],
  [["signature_mismatch", "timestamp_in_future"], "no_majority after 400 ms"],
  [[{ epochId: idOf(9) }, { activeIn: null }], "already_uploading_different_version after 400 ms"],
  [[{ machine: machineOf(0) }, "io"], "no_majority after 400 ms"],
])(
  "a change needs grants from a majority of active voters, and is otherwise released: %j",
  (replies, expected) => {
    const { outcome, sentOf, directory } = reserve(replies);
    expect(outcome).toBe(expected);
    expect(sentOf("release", 2)).toMatchObject(expected === "admitted" ? [] : [{ version: versionAt(5) }]);
    expect([directory.rounds.size, directory.consultations.length]).toEqual([0, 0]);
  },
);

test("a change drafts its upload record during the reservation, and the write names the draft", () => {
  const requests = reserve(["granted", "pending"]).rig.all.flatMap(({ request }) => request ?? []);
  const [draft, put] = requests.filter(({ kind }) => kind === "draft_record" || kind === "put_promise");
  expect(draft.kind).toBe("draft_record");
  expect(put).toMatchObject({ ...draft.record, kind: "put_promise", isDrafted: true });
});

test("the draft of a change that the voters refuse is deleted after a while", () => {
  const { rig, wait } = reserve(["stale_time", "stale_base"]);
  const drafts = () =>
    rig.all.flatMap(({ request }) => (request?.kind === "draft_record" ? [request.record !== null] : []));
  expect(drafts()).toEqual([true]);
  wait(5_000);
  expect(drafts()).toEqual([true, false]);
});

test.each([
  ["is unconditional", { oldImage: null, change: undefined }, "admitted"],
  ["is unguarded", { change: { ...CHANGE, isUnguarded: true } }, "admitted"],
  ["comes from an older client", { change: undefined }, "older_than_present after 0 ms"],
  [
    "names the timestamp of its base",
    { change: { ...CHANGE, oldTimestamp: 1 } },
    "older_than_present after 0 ms",
  ],
  [
    "names another timestamp",
    { change: { ...CHANGE, oldTimestamp: 2 } },
    "replace_doesnt_match_index after 0 ms",
  ],
])("voters can refuse only a guarded change of the current version: it %s", (_, upload, expected) => {
  expect(reserve(["stale_time", "stale_time"], {}, upload).outcome).toBe(expected);
});

test.each([
  ["granted", 1],
  ["stale_time", 0],
])("a voter that connects late receives only a successful reservation: %s", (verdict, count) => {
  const { rig, settle, sentOf, wait, directory } = reserve([verdict], { dials: { 2: "dialling" } });
  const { conn, address } = rig.all.find((each) => each.kind === "dial" && each.address === addressOf(2));
  wait(1_000);
  rig.feed({ kind: "conn_open", conn, address, side: "dialled", offer: "votes" });
  settle();
  expect(sentOf("reserve", 2)).toHaveLength(count);
  wait(10_000);
  expect(directory.rounds.size).toBe(0);
});

const located = (timestamp, at, isOwn = false) => ({
  ...versionAt(timestamp),
  address: at && addressOf(at),
  isOwn,
});
const OURS = { base: versionAt(5), reserved: 5, grants: [grantOf(5, 1)] };
const COUNTED = readingOf(OURS, { counted: [versionAt(5)] });
test.each([
  ["has our version", readingOf({ base: versionAt(1) }), {}, {}],
  [
    "has a newer one",
    readingOf({ base: versionAt(3), reserved: 4 }),
    {},
    { newest: located(3, 1), reserved: 4 },
  ],
  [
    "downloads a newer one",
    readingOf({}, { arriving: versionAt(3), isHeld: true }),
    {},
    { arriving: located(3, 1), isHeld: true },
  ],
  ["downloads ours", readingOf({}, { arriving: versionAt(1) }), {}, {}],
  [
    "downloads the first",
    readingOf({}, { arriving: versionAt(1) }),
    { found: [] },
    { newest: null, arriving: located(1, 1) },
  ],
  [
    "has a rival's change",
    readingOf({ ...OURS, grants: [grantOf(5, 1, idOf("b"))] }),
    {},
    { newest: located(5, 1), reserved: 5 },
  ],
  [
    "has granted two equal changes",
    readingOf({ ...OURS, grants: [...OURS.grants, grantOf(5, 1, idOf("b"))] }),
    {},
    { verdict: "open", newest: located(5, 1), reserved: 5 },
  ],
  [
    "has a version that its final signature may follow",
    readingOf({ base: versionAt(2) }),
    {},
    { newest: located(2, 1), reserved: 5 },
  ],
  ["has counted the change", COUNTED, {}, { verdict: "made", newest: located(5, 1, true), reserved: 5 }],
])("the outcome locates the newest version if each peer %s", (_, result, options, expected) => {
  const cluster = startCluster({
    found: holding(1),
    reply: (_to, { kind }) => kind === "read" && { result },
    ...options,
  });
  const { outcome } = cluster.request({ type: "Outcome", path: PATH, attempt: ATTEMPT, waitMs: 400 });
  expect(outcome).toEqual({
    kind: "read",
    verdict: "lost",
    newest: located(1, null),
    arriving: null,
    reserved: 0,
    isHeld: false,
    ...expected,
  });
});

const straggling = (result) => ({
  reply: (to, { kind }) => kind === "read" && (to === 2 ? "pending" : { result }),
});
test.each([
  ["it is lost", straggling(readingOf()), { verdict: "lost" }, 0],
  [
    "it is made",
    { ...straggling(COUNTED), found: holding(5), records: [recordOf(OURS)] },
    { verdict: "made" },
    0,
  ],
  ["it is open", straggling(readingOf(OURS)), { verdict: "open" }, 150],
  ["a new poll finds no majority", { reply: () => "io" }, { kind: "no_majority", size: 3 }, 0],
  ["there are two servers", { peers: 1, epoch: null }, { kind: "unguarded", reason: "two_voters" }, 0],
  ["the pair is unused", { peers: 1, epoch: epochOf([0, 1], { cluster: null }) }, { kind: "unguarded" }, 0],
  ["a peer cannot vote", { epoch: null, dials: { 1: "unsupported" } }, { reason: "older_server" }, 0],
  [
    "the first poll is unanswered",
    { epoch: null, reply: () => "pending" },
    { kind: "no_majority", epoch: 0 },
    800,
  ],
  [
    "a poll follows unanswered reads",
    { reply: (_, { kind }) => (kind === "read" ? "pending" : "io") },
    { kind: "no_majority" },
    500,
  ],
  [
    "the voters abstain",
    { reply: (_, { kind }) => kind === "read" && { result: { kind: "none" } } },
    { kind: "no_majority", missing: [{ cause: "abstains" }, { cause: "abstains" }] },
    800,
  ],
])("responds as soon as the outcome of a change is settled: %s", (_, options, outcome, ms) => {
  const cluster = startCluster(options);
  cluster.directory.reviewAt = Infinity; // the periodic review would also start a poll
  cluster.wait(1);
  expect(
    cluster.request({ type: "Outcome", path: PATH, attempt: ATTEMPT, waitMs: 800 }, { waitMs: 900 }),
  ).toMatchObject({ outcome });
  expect(cluster.rig.now().mono - 1).toBe(ms);
});

test.each([
  ["its own cluster", {}, { type: "Outcome" }],
  ["a cluster that a reset has replaced", { cluster: idOf("d"), replaces: [idOf("c")] }, { type: "Outcome" }],
  ["an unknown cluster, if its epoch has no ID", { cluster: null }, { type: "Outcome" }],
  ["another cluster", { cluster: idOf("d") }, { type: "Error", text: "other_voters" }],
])("a server responds to a query about a change that was reserved in %s", (_, fields, expected) => {
  const cluster = startCluster({
    epoch: epochOf([0, 1, 2], fields),
    // The epoch would get an ID as soon as every voter supports that.
    reply: (_to, { kind }) =>
      kind === "read" ? { result: readingOf() } : fields.cluster === null && { member: null },
  });
  cluster.wait(1);
  const query = { type: "Outcome", path: PATH, attempt: ATTEMPT, waitMs: 400, cluster: idOf("c") };
  expect(cluster.request(query)).toMatchObject(expected);
});
