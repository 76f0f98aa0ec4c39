/**
 * Tests where the client sends records, and when it reports them as stored or applied.
 *
 * @module-tag ci
 * @module-tag slow
 */
import { expect, test } from "vitest";
import { approveImages, deletePath, planExpiry } from "../../../../../kernel/client/records/commands.ts";
import { readLog } from "../../../../../kernel/client/records/read-log.ts";
import { createSubmitter } from "../../../../../kernel/client/records/submitter.ts";
import { encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import { constant, runScripted, serverOf, serving, versionOf } from "../update/scripted-routine.ts";
import { BASE, PATH, RIVAL, START, times, WALL } from "../upload/transfer-fixture.ts";

const SETTINGS = {
  path: PATH,
  startedAt: WALL,
  deadlineMs: 350,
  sign: () => constant([]),
  confirm: () => constant(true),
};
const [DOWN, OLDER, DELETED] = [{ answered: false }, { features: [] }, { rules: { deletedAt: WALL } }];
const [STORED, REFUSED] = [{ reason: null }, { reason: "x" }];
const clusterOf = (facts, image = BASE) => facts.map((each, at) => serverOf(at + 1, image, each));
const named = (...numbers) => numbers.map((number) => ({ machine: `n${number}` }));

test.each([
  [[], { kind: "unreachable" }],
  [[{ isConfigured: false }], { kind: "no_config" }],
  [[{ isConfigured: false }, DOWN], { kind: "unreachable", servers: named(2) }],
  [[OLDER], { kind: "older_servers", names: ["n1:1"] }],
  [[{ ...OLDER, rules: { peersWithoutRecords: ["x"] } }], { kind: "older_servers", names: ["x"] }],
  [[{}], { kind: "unreachable", servers: named(1) }],
])("approving, deleting and reading the log fail on the servers %j with %j", (servers, failure) => {
  for (const routine of [approveImages(SETTINGS, [BASE], 1), deletePath(SETTINGS), readLog(PATH, [])])
    expect(runScripted(routine, { survey: [clusterOf(servers)] }).result).toMatchObject(failure);
});

test.each([
  [
    [{}, {}, {}, OLDER, { relayedBy: "r" }, DOWN],
    [STORED, REFUSED, null],
    3,
    { confirmed: named(1), unconfirmed: named(3, 4, 5, 6), refusals: [REFUSED] },
  ],
  [[OLDER, { relayedBy: "r" }, { relayedBy: "r" }], [STORED], 1, { confirmed: named(2) }],
  [times(33, {}), [REFUSED], 32, { kind: "rejected" }],
])(
  "submits records to at most 32 direct servers, or else to one relay (%#)",
  (servers, submit, count, outcome) => {
    const { result, requests } = runScripted(approveImages(SETTINGS, [BASE], 1), {
      survey: [clusterOf(servers)],
      submit,
    });
    expect([result, requests("submit").length]).toMatchObject([outcome, count]);
  },
);

test.each([
  [[{ rules: { expiredAt: 5 } }, { rules: { deletedAt: 7 } }], { kind: "nothing_there", deletedAt: 7 }],
  [[{}], { kind: "nothing_there", deletedAt: null }],
  [[{ ...DELETED, refused: { image: BASE, timestamp: WALL } }], { kind: "nothing_there" }],
  [[{ ...DELETED, refused: { image: BASE, timestamp: WALL + 2 } }], { kind: "declined" }],
  [[{ versions: [versionOf(BASE, { isPresent: false })] }], { kind: "nothing_there" }],
  [[{}, serverOf(2, BASE, OLDER)], { kind: "older_servers" }],
  [[{ versions: [versionOf(BASE, { timestamp: WALL + 299_996 })] }], { kind: "declined" }],
  [
    [{ versions: [versionOf(BASE, { timestamp: WALL + 299_998 })] }],
    { kind: "slow_clock", behindMs: 300_002 },
  ],
])("a deletion submits nothing without a version, a usable clock and consent (%#)", (servers, expected) => {
  const { result, requests } = runScripted(deletePath({ ...SETTINGS, confirm: () => constant(false) }), {
    survey: [clusterOf(servers, null)],
  });
  expect([result, requests("submit")]).toMatchObject([expected, []]);
});

const LAGGING = { confirmed: named(1), unconfirmed: named(2), lagging: named(2), replacedBy: null };
test.each([
  [DELETED, STORED, 0, { confirmed: named(1, 2), unconfirmed: [] }],
  [{}, STORED, 350, LAGGING],
  [{ ...DELETED, versions: [versionOf(BASE, { timestamp: WALL })] }, STORED, 350, LAGGING],
  [{ ...DELETED, holdings: [{ since: new Date(WALL).toISOString() }] }, STORED, 350, LAGGING],
  [{ ...DELETED, versions: [versionOf(RIVAL, { timestamp: WALL + 1 })] }, STORED, 0, { replacedBy: RIVAL }],
  [OLDER, STORED, 0, { ...LAGGING, lagging: [] }],
  [DOWN, STORED, 0, { ...LAGGING, lagging: [] }],
  [{}, REFUSED, 0, { confirmed: named(1), unconfirmed: [], lagging: [] }],
])("a deletion waits for each server that can still apply it (%#)", (second, response, elapsedMs, result) => {
  const script = {
    survey: [serving(BASE, BASE), clusterOf([DELETED, second], null)],
    submit: [STORED, response],
  };
  expect(runScripted(deletePath(SETTINGS), script)).toMatchObject({ result, elapsedMs });
});

test("an expiry counts from the clock that is furthest ahead", () => {
  expect([-50, 50].map((aheadMs) => planExpiry(clusterOf([{ aheadMs }]), 1_000, 7, false))).toEqual([
    1_007, 1_057,
  ]);
});

const OPENED = { kind: "conn_open", conn: 1, side: "dialled", offer: "records" };
const frameOf = (response) => ({
  kind: "frame",
  conn: 1,
  bytes: encodeFrame({ kind: "response", id: 1, response }),
});
test.each([
  [STORED, [OPENED, frameOf({ type: "PutRecords", reason: null })]],
  [REFUSED, [OPENED, { kind: "frame", bytes: new Uint8Array(1) }, frameOf({ type: "Error", text: "x" })]],
  [{ reason: "older_server" }, [{ ...OPENED, offer: undefined }]],
  [null, [{ kind: "conn_closed" }]],
  [null, [{ kind: "stop" }]],
  [null, times(4, { kind: "wake" })],
])("a submission stops once, with the result %j (%#)", (result, events) => {
  const submitter = createSubmitter({ address: "n1:1", path: PATH, records: [] }, ["records"], 4);
  const steps = [{ kind: "wake" }, ...events, { kind: "stop" }].map((event, ms) =>
    submitter.step(event, { mono: START + ms }),
  );
  expect([steps.slice(-2), submitter.result()]).toEqual([
    [[{ kind: "close", conn: 1 }, { kind: "stopped" }], []],
    result,
  ]);
});
