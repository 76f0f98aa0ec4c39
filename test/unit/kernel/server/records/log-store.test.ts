/** Tests how records enter a log, become durable, reach peers and are trimmed. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../../kernel/boundary/config.ts";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import { APPROVAL_MS_MAX, type SignedRecord } from "../../../../../kernel/core/model/record.ts";
import type { Response } from "../../../../../kernel/core/wire/messages/message-types.ts";
import { bucketOf } from "../../../../../kernel/reconciliation/record-log.ts";
import { logPage } from "../../../../../kernel/server/records/log-endpoint.ts";
import {
  closeLog,
  handleLogSaved,
  isDurable,
  openLog,
  saveErrorOf,
  saveLogs,
} from "../../../../../kernel/server/records/log-store.ts";
import { policyOf } from "../../../../../kernel/server/records/policy-history.ts";
import {
  handleRecordsVerified,
  receivePeerRecords,
  receiveRecords,
} from "../../../../../kernel/server/records/receive-records.ts";
import {
  advanceReconciliation,
  compareLogs,
  handlePeerLogDigest,
  handleRecordsResponse,
  logDigestFieldOf,
  respondWithRecords,
} from "../../../../../kernel/server/records/reconcile-logs.ts";
import { trimLogs } from "../../../../../kernel/server/records/trim-log.ts";
import { listingRecordsOf } from "../../../../../kernel/server/records/version-records.ts";
import type { NodeState } from "../../../../../kernel/server/state/node-state.ts";
import { logAt, type RecordSource } from "../../../../../kernel/server/state/replication/records.ts";
import type { DiskResult } from "../../../../../kernel/storage/disk-results.ts";
import { addressOf, pathOf, START_WALL_MS } from "../../node-rig.ts";
import {
  A,
  apply,
  approval,
  B,
  confirmation,
  deletion,
  deployment,
  keyOf,
  PATH,
  PROD,
  serverAfter,
  signing,
  type Step,
  TWO_KEYS,
} from "./records-rig.ts";

const CLIENT = { kind: "client", path: PATH, requester: { conn: 1, id: 1 } } as RecordSource;
const PEER: RecordSource = { kind: "peer", address: addressOf(1), reconciliation: null };
const SKEW_MS = DEFAULT_LIMITS.futureSkewMs;
const timesIn = ({ records }: NodeState): number[] =>
  logAt(records, PATH).entries.map(({ time }) => time - START_WALL_MS);

/** Completes the verification that the server has just requested. */
function verify(node: NodeState, holds: readonly boolean[] = [true, true]): string | null {
  const operation = [...node.runtime.operations.waiting.values()].findLast(
    (each) => each.kind === "verify_records",
  );
  return handleRecordsVerified(node, operation!, holds);
}

test.each<[string, Step[], SignedRecord[], string | null, number[]]>([
  ["a deletion at the limit of clock skew", [], [deletion(SKEW_MS)], null, [SKEW_MS]],
  ["a deletion beyond it", [], [deletion(1), deletion(SKEW_MS + 1)], "timestamp_in_future", [1]],
  ["an unknown key", [], [deletion(1, { key: 9 })], "signature_mismatch", []],
  ["a malformed record", [], [deletion(1), { ...deletion(2), payload: Uint8Array.of(0) }], "bad_record", [1]],
  ["an invalid third signature", [], [deletion(1), deletion(2), deletion(3)], "bad_record", [1, 2]],
  ["another path", [], [deletion(1, { path: pathOf("b") })], "bad_record", [1]],
  ["a path of the wrong depth", [], [deletion(1, { path: pathOf("b/c") })], "bad_record", []],
  ["a deployment", [], [deployment(A, 1)], "bad_record", [1]],
  ["the longest approval", [], [approval(A, 0, { expires: APPROVAL_MS_MAX })], null, [0]],
  ["a longer approval", [], [approval(A, -1, { expires: APPROVAL_MS_MAX })], "bad_record", []],
  ["an unlimited approval", [], [approval(A, 1, { expires: undefined })], "bad_record", []],
  ["an approval that is about to expire", [100], [approval(A, 1)], null, [1]],
  ["an expired approval", [101], [approval(A, 1)], "approval_expired", [1]],
  ["an approval for no environment", [PROD], [approval(A, 1)], "record_missing", [1]],
  [
    "a deletion before its approval",
    [TWO_KEYS],
    [deletion(2), approval(undefined, 1)],
    "approval_required",
    [1, 2],
  ],
  ["two signatures of a deletion", [TWO_KEYS], [deletion(1), deletion(1, { key: 2 })], null, [1]],
  ["two different deletions", [TWO_KEYS], [deletion(1), deletion(2, { key: 2 })], "approval_required", []],
])(
  "stores a client's batch atomically, and a peer's records separately: %s",
  (_, steps, records, reason, times) => {
    const [first, second] = [serverAfter("start", ...steps), serverAfter("start", ...steps)];
    expect(receiveRecords(first, records, CLIENT) ?? verify(first)).toBe(reason);
    expect(timesIn(first)).toEqual(reason === null ? times : []);
    expect([first.records.refusedRemovals.size, policyOf(first, "site")?.rejectedUntil]).toEqual([
      0,
      undefined,
    ]);
    if (receiveRecords(second, records, PEER) === null) verify(second);
    expect(timesIn(second)).toEqual(times);
    expect([first.records.verifying, second.records.verifying]).toEqual([0, 0]);
  },
);

test.each<[Step, string, number | undefined]>([
  [{ keys: [2] }, "signature_mismatch", undefined],
  [TWO_KEYS, "approval_required", START_WALL_MS],
  [{ ...TWO_KEYS, allowDelete: false }, "delete_not_allowed", START_WALL_MS],
])("judges a record by the rules at the end of its verification: %j", (step, reason, rejectedUntil) => {
  const node = serverAfter("start", TWO_KEYS);
  receiveRecords(node, [deletion(0)], PEER);
  verify(apply(node, step));
  expect(node.effects.at(-1)).toMatchObject({
    mark: "record_refused",
    fields: { reason, peer: addressOf(1) },
  });
  expect(node.records.refusedRemovals.get(PATH)?.reason).toBe(reason);
  expect(policyOf(node, "site")?.rejectedUntil).toBe(rejectedUntil);
});

test("logs a new approval once, and not the records that describe a version", () => {
  const [node, record] = [serverAfter("start"), approval(A, 0)];
  const records = [signing(A, 1), deployment(A, 1), confirmation(A, 1), record, record];
  handleRecordsVerified(
    node,
    { kind: "verify_records", records, source: CLIENT },
    records.map(() => true),
  );
  const fields = {
    kind: "approve",
    path: PATH,
    time: START_WALL_MS,
    key: keyOf(2),
    image: A,
    key_comment: "user2@laptop",
  };
  expect(node.effects).toMatchObject([{ mark: "record_accepted", fields }]);
});

test("verifies only new records and at most 64 batches, which hold offers for two seconds in total", () => {
  const known = deletion(0);
  const node = serverAfter("start", known);
  receivePeerRecords(node, addressOf(1), [known]);
  for (let time = 1; time <= 65; time++)
    receivePeerRecords(apply(node, time), addressOf(1), [deletion(time)]);
  expect([node.effects.length, node.records.offersHeldUntil]).toEqual([64, 2_001]);
});

test("writes one batch at a time, and repeats a failed write after five seconds", () => {
  const node = serverAfter("start");
  const directory = node.records.directories.get("site")!;
  const finish = (result: DiskResult): void =>
    handleLogSaved(node, { kind: "save_log", key: "site", directory }, result);
  const status = () => [isDurable(directory, [bucketOf(START_WALL_MS)]), saveErrorOf(directory)];
  const effectsAfter = (...steps: Step[]) => {
    saveLogs(apply(node, ...steps));
    return node.effects.splice(0);
  };
  const failure = { ok: false, code: "no_space", detail: "" } as const;
  expect(effectsAfter(TWO_KEYS, deletion(0))).toMatchObject([
    { request: { buckets: [{}], policy: TWO_KEYS } },
  ]);
  expect([effectsAfter(deletion(1)), status()]).toEqual([[], [false, null]]);
  finish(failure);
  expect([effectsAfter(4_999), status()]).toMatchObject([[{ mark: "disk_failed" }], [false, "no_space"]]);
  expect(effectsAfter(5_000)).toHaveLength(1);
  finish(failure);
  expect(effectsAfter(10_000)).toMatchObject([{ request: { buckets: [{}, {}], policy: TWO_KEYS } }]);
  finish({ ok: true, value: { kind: "done" } });
  expect([effectsAfter(TWO_KEYS), status()]).toEqual([[], [true, null]]);
  expect(effectsAfter(deletion(2))).toMatchObject([{ request: { buckets: [{}], policy: null } }]);
});

test("never overwrites an unreadable log, and gossips a digest only of the logs that it serves", () => {
  const node = serverAfter("start", deletion(0));
  openLog(node, "site", null);
  expect(logDigestFieldOf(node)).toEqual({});
  saveLogs(apply(node, deletion(1)));
  expect([node.effects, logDigestFieldOf(node)]).toEqual([[], { log: logAt(node.records, PATH).digest }]);
  expect([saveErrorOf(closeLog(node, "site")!), logDigestFieldOf(node)]).toEqual(["io", {}]);
});

test.each<[string, string, Step[], number[]]>([
  ["a valid approval", "", [approval(A, 1, { expires: 59_999 }), approval(A, 2, { expires: 60_000 })], [2]],
  ["the last deletion", "", [deletion(1), deletion(2)], [2]],
  ["no superseded deletion", "has a A@10;", [deletion(5)], []],
  [
    "the first and last deletion of a stored version",
    "has a A@10;",
    [deletion(10), deletion(11), deletion(12)],
    [10, 12],
  ],
  ["the live version's record", "has a A@10;", [deployment(B, 5), deployment(A, 10)], [10]],
  ["a pending version's record", "has a null promised=A@10;", [deployment(A, 10)], [10]],
  ["an awaited version's record", "", [signing(A, 10), deployment(A, 10), confirmation(B, 20)], [10]],
  ["no replaced version's record", "has a B@20;", [signing(A, 10), deployment(A, 10)], []],
  ["no removed version's record", "has a null floor=A@10;", [signing(A, 10), deployment(A, 10)], []],
  ["the live version's approval", "has a A@10;", [TWO_KEYS, approval(A, 5), signing(A, 10)], [5, 10]],
  [
    "the last expiry and the last confirmed one",
    "",
    [...[10, 20, 30].map((time) => deployment(A, time, { expires: 1e6 })), confirmation(A, 10)],
    [10, 30],
  ],
])("keeps %s beyond keep-log", (_, disk, steps, times) => {
  const newest = signing(A, 99, { path: pathOf("b") });
  const node = serverAfter(`${disk} start`, ...steps, newest, 60_000, { ...TWO_KEYS, keepLog: 1 });
  trimLogs(node);
  expect(timesIn(node)).toEqual([...times, 99]);
  expect(logDigestFieldOf(node).log).toBe(logAt(node.records, PATH).digest);
});

test.each([
  [64, 1],
  [65, 66],
])(
  "examines %i pinned entries again as the log grows only if they are few, and after ten minutes",
  (count, left) => {
    const approvals = Array.from({ length: count }, (_, time) => approval(A, time, { expires: 60_000 }));
    const node = serverAfter(
      "start; config site",
      { keepLog: 1 },
      ...approvals,
      signing(A, 70),
      signing(A, 80),
    );
    const sizeAfter = (step: Step): number => {
      trimLogs(apply(node, step));
      return timesIn(node).length;
    };
    expect([59_999, 60_000, 60_001, signing(A, 90), 659_999, 660_000].map(sizeAfter)).toEqual([
      count + 2,
      count + 1,
      count + 1,
      left,
      left,
      1,
    ]);
  },
);

test("serves the records at or below a path, without confirmations", () => {
  const node = serverAfter("start", deletion(1), confirmation(A, 2), deletion(3, { path: pathOf("ab") }));
  expect(
    ["/site/a/", "/site/", "/site/b/", "/other/", ""].map((path) => logPage(node, path)?.records.length),
  ).toEqual([1, 2, 0, undefined, undefined]);
});

test("sends a version's record and approval with a listing, but not its own signature", () => {
  const records = [deployment(A, 10), approval(A, 5)];
  const node = serverAfter("has a A@10; start", TWO_KEYS, signing(A, 10), approval(B, 6));
  expect(listingRecordsOf(node, "/site" as VPath)).toEqual({});
  expect(listingRecordsOf(apply(node, ...records), "/site" as VPath)).toEqual({ records });
});

test.each(["valid", "refused", "refused twice", "withheld", "forged", "early", "overtaken"])(
  "fetches the differing buckets, and compares again until their records are settled: %s",
  (kind) => {
    const shared = deletion(0);
    const extra = deletion(kind === "early" ? SKEW_MS + 1 : 1, { key: kind.startsWith("refused") ? 9 : 1 });
    const [node, peer] = [serverAfter("start", shared), serverAfter("start other site", shared, extra)];
    const compareAt = (time: number) => {
      compareLogs(apply(node, time));
      handlePeerLogDigest(node, addressOf(1), peer.records.digest);
      compareLogs(node);
      return node.records.reconciliation;
    };
    for (let round = kind === "refused twice" ? 2 : 1; round > 0; round--) {
      const reconciliation = compareAt(0)!;
      const sizes: number[][] = [];
      while (reconciliation.queries.length > 0) {
        const response = respondWithRecords(peer.records, {
          type: "GetRecords",
          ...reconciliation.queries[0],
        }) as Extract<Response, { type: "GetRecords" }>;
        sizes.push([response.digests.size, response.records.length]);
        handleRecordsResponse(
          node,
          reconciliation,
          kind === "withheld" ? { ...response, records: [] } : response,
        );
      }
      expect(sizes).toEqual([
        [2, 0],
        [2, 0],
        [0, 1],
      ]);
      if (kind === "overtaken") apply(node, TWO_KEYS);
      if (reconciliation.isBusy) verify(node, [kind !== "forged"]);
      reconciliation.isBusy = false;
      advanceReconciliation(node);
    }
    const expected = { valid: -1, "refused twice": 3_600_000, early: 30_000 }[kind] ?? 0;
    expect([0, 29_999, 30_000, 3_599_999, 3_600_000].find(compareAt) ?? -1).toBe(expected);
  },
);
