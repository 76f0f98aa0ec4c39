/** Tests when a deletion or an expiry removes a version, and how a server reports one that it has not applied. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../../kernel/boundary/config.ts";
import type { ImageId } from "../../../../../kernel/core/model/ids.ts";
import type { SignedRecord } from "../../../../../kernel/core/model/record.ts";
import { removeDeletedPaths } from "../../../../../kernel/server/maintenance/retention/deletion.ts";
import { historyPage } from "../../../../../kernel/server/monitoring/status/history-endpoint.ts";
import {
  handlePeerHistory,
  noteRefusedRecord,
  reportRefusedRemovals,
} from "../../../../../kernel/server/records/refused-removals.ts";
import {
  expiryTimeOf,
  hasPassed,
  removalCauseOf,
  wasPermanent,
} from "../../../../../kernel/server/records/removal-rules.ts";
import { isRejectionObsolete } from "../../../../../kernel/server/releases/hooks/report-failures.ts";
import { machineOf, pathOf, START_WALL_MS } from "../../node-rig.ts";
import {
  A,
  apply,
  B,
  C,
  confirmation,
  deletion,
  deployment,
  PATH,
  serverAfter,
  signing,
  type Step,
  TWO_KEYS,
  versionOf,
} from "./records-rig.ts";

const ALONE = "start peers=0";
const EXPIRY = deployment(B, 20, { expires: 50 });
const CONFIRMED = [EXPIRY, confirmation(B, 20)];
const LISTED = `has a B@20; ${ALONE} keepListFile=keep`;

test.each([
  [[], false],
  [[0], true],
  [[-1], false],
  [[0, -1], true],
  [[0, -1, -1], false],
  [[0, 0, -1, -1], true],
])("believes a time only if most clocks have reached it: peers ahead by %j", (offsets, expected) => {
  const node = serverAfter("start", 50);
  for (const [at, offset] of offsets.entries())
    node.membership.clocks.samples.set(machineOf(at + 1), {
      offset: START_WALL_MS + offset,
      at: node.now.mono,
    });
  expect(hasPassed(node, START_WALL_MS + 50)).toBe(expected);
});

test.each([
  ["", 0, true],
  ["; clock -1", 0, false],
  ["; clock 1", 1, false],
  ["; clock 1d", 0, false],
])("requires a steady clock and enough elapsed time without peers (%#)", (commands, time, expected) => {
  expect(hasPassed(serverAfter(ALONE + commands), START_WALL_MS + time)).toBe(expected);
});

test.each<[string, string, Step[], string, number | null]>([
  ["a deletion", ALONE, [deletion(20), deletion(5)], "deleted deleted kept", null],
  ["an earlier deletion", ALONE, [deletion(19)], "deleted kept kept", null],
  ["a future expiry", ALONE, [...CONFIRMED, 49], "kept kept kept", null],
  ["an unconfirmed expiry", ALONE, [EXPIRY], "kept expired kept", null],
  ["a confirmed expiry", ALONE, CONFIRMED, "expired expired kept", 50],
  ["an expiry and a deletion", ALONE, [...CONFIRMED, deletion(21)], "deleted deleted kept", null],
  ["an expiry with its tombstone", `has a null floor=B@20; ${ALONE}`, [EXPIRY], "expired expired kept", 50],
  [
    "an expiry with another tombstone",
    `has a null floor=C@30; ${ALONE}`,
    [EXPIRY],
    "kept expired kept",
    null,
  ],
  [
    "an expiry and a later removal",
    `has a null floor=C@30; ${ALONE}`,
    CONFIRMED,
    "expired expired kept",
    null,
  ],
  ["an expired rollback", `has a C@19; ${ALONE}`, [EXPIRY], "kept kept kept", null],
  ["an unread keep list", `${LISTED} autoClean=true`, CONFIRMED, "kept kept kept", null],
  ["an unused keep list", LISTED, CONFIRMED, "expired expired kept", null],
  ["a listed path", `${LISTED} autoClean=true; keeplist a`, CONFIRMED, "kept kept kept", null],
  ["an unlisted path", `${LISTED} autoClean=true; keeplist`, CONFIRMED, "expired expired kept", null],
])(
  "decides which of three successive versions are removed after %s",
  (_, commands, steps, causes, expiredAt) => {
    const node = serverAfter(commands, 50, ...steps);
    const versions = [versionOf(A, 10), versionOf(B, 20), versionOf(C, 30)];
    expect(
      versions.map((each) => removalCauseOf(node, PATH, each)?.replace("path_", "") ?? "kept").join(" "),
    ).toBe(causes);
    expect(expiryTimeOf(node, PATH)).toBe(expiredAt && START_WALL_MS + expiredAt);
  },
);

test.each([
  [signing(B, 5), false],
  [signing(B, 15), true],
  [signing(A, 15), false],
  [signing(B, 25), false],
])("counts an image as permanent only if one of its own signings had no expiry (%#)", (record, expected) => {
  const node = serverAfter(ALONE, deployment(B, 10, { expires: 50 }), EXPIRY, record);
  const first = { timestamp: START_WALL_MS + 10, signatures: [] };
  expect(wasPermanent(node, PATH, { ...versionOf(B, 20), signatures: [], first })).toBe(expected);
});

const WEEK_MS = 7 * 86_400_000;

test.each<[Step[], ImageId[]]>([
  [
    [deletion(50), WEEK_MS + 49],
    [B, A],
  ],
  [[deletion(50), WEEK_MS + 50], []],
  [[deletion(15), WEEK_MS + 50], [B]],
  [[...CONFIRMED, WEEK_MS + 49], [A]],
  [[...CONFIRMED, WEEK_MS + 50], []],
])("keeps the permanent versions of a removed path for a week (%#)", (steps, images) => {
  const node = serverAfter("begin peers=0; done recover adopt kept=[A@10{stage=s} B@20{stage=t}]", ...steps);
  removeDeletedPaths(node);
  expect(historyPage(node, PATH)?.versions.map(({ image }) => image)).toEqual(images);
  expect(node.records.removable.has(PATH)).toBe(images.length > 0);
});

const timeOf = (ms: number): string => new Date(START_WALL_MS + ms).toISOString();
const RULES = {
  deleted_at: null,
  expired_at: null,
  required_signatures: 1,
  peers_without_records: [],
  deletions: [],
  removed_until: null,
  append_only: false,
  may_expire: true,
  keep_recent_ms: null,
};

test.each<[string, Step[], object | undefined]>([
  ["start; gossip n1 ConfigSync features=all", [], undefined],
  ["start; gossip n1 ConfigSync features=[hooks]", [], { peers_without_records: ["n1"] }],
  ["has a null floor=A@5; start", [], { removed_until: timeOf(5) }],
  [
    "start autoClean=true keepRecentMs=7 appendOnly=true",
    [],
    { keep_recent_ms: 7, append_only: true, may_expire: false },
  ],
  ["start", [TWO_KEYS], { required_signatures: 2, may_expire: false }],
  ["start", [{ ...TWO_KEYS, allowDelete: true }], { required_signatures: 2 }],
  [
    "start",
    [deletion(7), deletion(5)],
    { deleted_at: timeOf(7), deletions: [timeOf(5), timeOf(7)], may_have_files: true },
  ],
  [ALONE, [...CONFIRMED, 50], { expired_at: timeOf(50) }],
])("lists the rules that restrict or remove a path on its history page (%#)", (commands, steps, rules) => {
  expect(historyPage(serverAfter(commands, ...steps), PATH)?.records).toEqual(
    rules && { ...RULES, ...rules },
  );
});

test.each<[string, SignedRecord[], RegExp]>([
  ["a deletion of the live version", [deletion(10)], /on 2023-11-14 22:13 UTC.*accept its key.*current key$/],
  ["an older deletion", [deletion(9)], /^$/],
  ["a deletion in the future", [deletion(DEFAULT_LIMITS.futureSkewMs + 1)], /^$/],
  ["an expiry", [EXPIRY], /^$/],
  ["the same deletion twice", [deletion(10), deletion(10)], /rejects it \(record_missing\).*server.yaml$/],
  ["a deletion, then a later one", [deletion(10), deletion(11)], /record_missing/],
  ["a deletion, then an earlier one", [deletion(11), deletion(10)], /accept its key/],
  ["a deletion, then an expiry", [deletion(10), EXPIRY], /accept its key/],
  ["an expiry, then a deletion", [EXPIRY, deletion(10)], /record_missing/],
])("reports the latest effective removal after refusing %s", (_, records, expected) => {
  const node = serverAfter("has a A@10; start");
  for (const [at, { statement }] of records.entries())
    noteRefusedRecord(node, statement, at === 0 ? "signature_mismatch" : "record_missing");
  reportRefusedRemovals(node);
  expect(node.problems.list.get(`deletion of ${PATH}`)?.what ?? "").toMatch(expected);
  reportRefusedRemovals(apply(node, deletion(12)));
  expect(node.problems.list.size).toBe(0);
});

test("queries peers about refused expiries once they are due, four per round and with a backoff", () => {
  const node = serverAfter("start; gossip n1 ConfigSync; repeat 5: put p% A@10");
  node.membership.clocks.samples.set(machineOf(1), { offset: START_WALL_MS, at: node.now.mono });
  for (let nth = 1; nth <= 5; nth++)
    noteRefusedRecord(node, { ...EXPIRY.statement, path: pathOf(`p${nth}`) }, "record_missing");
  const queriesAt = (time: number): number => {
    reportRefusedRemovals(apply(node, time));
    return node.effects.splice(0).length;
  };
  expect([49, 50, 50, 2_049, 2_050, 2_050, 6_049, 6_050].map(queriesAt)).toEqual([0, 4, 1, 0, 4, 1, 0, 4]);
});

test.each([
  [timeOf(50), "kept", /no evidence.*`ciruela rollback`$/],
  [timeOf(50), "present", /^$/],
  [null, "kept", /^$/],
])("reports an unconfirmed expiry only if a peer has applied it (%#)", (expired_at, state, expected) => {
  const node = serverAfter(`has a A@10; ${ALONE}`, EXPIRY, 50);
  removeDeletedPaths(node);
  const page = JSON.stringify({ versions: [null, { state }], records: { ...RULES, expired_at } });
  for (const body of [new TextEncoder().encode(page), null])
    handlePeerHistory(node.records.refusedRemovals.get(PATH)!, body);
  reportRefusedRemovals(node);
  expect(node.problems.list.get(`deletion of ${PATH}`)?.what ?? "").toMatch(expected);
});

test.each<[string, Step[], boolean]>([
  ["start", [deletion(20)], true],
  ["start", [deletion(19)], false],
  ["has a A@10; start", [deletion(20)], false],
  ["start", [deployment(A, 10, { expires: 20 }), 20], true],
  ["start", [deployment(A, 10, { expires: 19 }), 20], false],
  ["start", [deployment(A, 10, { expires: 21 }), 20], false],
])(
  "ends a check hook's rejection when the path is removed after its signature (%#)",
  (commands, steps, expected) => {
    expect(isRejectionObsolete(serverAfter(commands, ...steps), PATH, versionOf(B, 20))).toBe(expected);
  },
);
