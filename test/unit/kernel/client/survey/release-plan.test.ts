/** Tests each condition by which a client chooses the target of a rollback or a retry, and decides how to sign it. */
import { expect, test } from "vitest";
import {
  isHistoryIncomplete,
  mergeReleaseHistories,
} from "../../../../../kernel/client/survey/release-history.ts";
import * as plan from "../../../../../kernel/client/survey/release-plan.ts";

const FLAGS = { isPresent: false, isTakenBack: false, isRevoked: false, afterFailed: false };
const kept = (image, timestamp, fields) => ({
  image,
  timestamp,
  first: null,
  signers: [],
  ...FLAGS,
  ...fields,
});
const live = (image, timestamp, fields) => kept(image, timestamp, { isPresent: true, ...fields });
const server = (versions, fields) => ({ versions, holdings: [], features: [], ...fields });
const rules = (fields) => ({ rules: { deletions: [], ...fields } });
const holding = (image, ms, fields) => ({
  holdings: [{ image, since: new Date(ms).toISOString(), state: "downloading", ...fields }],
});
const view = (...servers) => ({ ...mergeReleaseHistories(servers), silent: [{}] });
const [A, B, CANARY] = [kept("a", 10), live("b", 20), live("b", 20, { isUnverified: true })];
const CANCELLED = { isTakenBack: true };
const REJECTED = { ...CANCELLED, isRejected: true };

const REPLACE = { role: "restore", oldImage: "b", newest: 20, withoutMajority: "unconditional" };
const CANCEL = { role: "cancel", oldImage: null, signedAt: 21 };
test.each([
  ["a live version", [server([A, B]), server([])], "replace", REPLACE],
  [
    "a lost path",
    [server([A], rules({ appendOnly: true }))],
    "restore",
    { role: "restore", mode: "append", oldImage: null },
  ],
  ["a rollout", [server([A, CANARY])], "cancel", CANCEL],
  ["a download", [server([live("a", 10)], holding("b", 20))], "cancel", CANCEL],
  [
    "a rollout, to a revoked version",
    [server([{ ...A, isRevoked: true }, CANARY])],
    "replace",
    { ...REPLACE, role: undefined },
  ],
  ["a rollout, past its fallback", [server([A, CANARY]), server([live("c", 14)])], "replace", REPLACE],
  [
    "a first rollout",
    [server([{ ...A, ...CANCELLED }, CANARY]), server([])],
    "replace",
    { ...REPLACE, oldImage: null },
  ],
  [
    "a rollout beside an empty server",
    [server([A, CANARY]), server([live("c", 14)]), server([])],
    "replace",
    REPLACE,
  ],
  ["the target itself", [server([live("a", 20)])], "repeat", { ...REPLACE, oldImage: "a" }],
  ["a running cancellation", [server([A, B], holding("a", 21))], "repeat", CANCEL],
  ...[
    { fields: {}, signedAt: 31, role: "restore" },
    { fields: CANCELLED, signedAt: 31, role: "retry" },
    { fields: CANCELLED, signedAt: 30, role: "deploy" },
  ].map(({ fields, signedAt, role }) => [
    `a running ${role}`,
    [server([{ ...A, ...fields }, B], holding("a", signedAt))],
    "repeat",
    { role, oldImage: null, signedAt },
  ]),
])("chooses the role, condition and timestamp of a rollback from %s", (_, servers, kind, job) => {
  const releases = view(...[servers].flat());
  const target = releases.versions.find(({ image }) => image === "a");
  expect(plan.planRollback(releases, target, 0)).toEqual({ kind, job, from: expect.anything() });
});

test.each([
  [{}, {}, "untrusted"],
  [{}, rules({ deletedAt: 14 }), "deleted"],
  [REJECTED, {}, "rejected"],
  [CANCELLED, { refused: { image: "c", timestamp: 14 } }, "rejected"],
  [CANCELLED, { refused: { image: "c", timestamp: 12 } }, "cancelled"],
  [CANCELLED, { refused: { image: "d", timestamp: 14 } }, "cancelled"],
  [{ ...CANCELLED, timestamp: 30 }, {}, "cancelled"],
  [{ timestamp: 30 }, {}, null],
  [{ isRevoked: true }, {}, "revoked"],
  [{ isUnverified: true }, {}, "unverified"],
  [{ afterFailed: true }, {}, "after_failed"],
])("explains why it skipped a version with %j at a server with %j", (version, fields, cause) => {
  const releases = view(server([A, kept("c", 14, version), B], fields));
  expect([A, B].map((target) => plan.findSkippedVersions(releases, target))).toEqual([
    cause ? [{ image: "c", cause }] : [],
    [],
  ]);
});

test.each([
  [{}, "replace", "a"],
  [{}, "append", null],
  [rules({ deletedAt: 9 }), "replace", "a"],
  [rules({ deletedAt: 10 }), "replace", null],
  [rules({ removedUntil: 10 }), "replace", null],
])(
  "a rollout never falls back to a removed version, with or without a history: %j, %s",
  (fields, mode, image) => {
    const listing = (...version) =>
      server(null, { ...holding(...version, { state: "complete" }), ...fields });
    const withoutHistory = [
      listing("z", 4),
      listing("a", 10),
      listing("b", 20),
      server(null, holding("b", 20)),
    ];
    for (const servers of [[server([live("a", 10)], fields)], withoutHistory])
      expect(plan.chooseRolloutFallback(servers, mode)).toBe(image);
  },
);

test.each([
  [null, "no server has a live version", {}, []],
  [null, "only a failed canary has one", {}, [live("c", 30, { isUnverified: true })]],
  ["a", "another server serves it", {}, [live("a", 10)]],
  ["a", "the missing version is older", { timestamp: 5 }, []],
  ["a", "the missing version is unverified", { isUnverified: true }, []],
])("with files missing, a rollout falls back to %s if %s", (image, _, facts, others) => {
  const damaged = server([live("a", 10, { isPresent: false })], { missing: live("b", 20, facts) });
  expect(plan.chooseRolloutFallback([damaged, server(others)])).toBe(image);
});

test.each([
  ["is within its window", { now: 1_800_030 }, "a"],
  ["is 30 minutes old", { now: 1_800_031 }, undefined],
  ["is a retry", { target: { role: "retry" } }, undefined],
  ["is a cancellation", { target: { role: "cancel" } }, undefined],
  ["is a running cancellation", { target: { role: "cancel" }, other: holding("a", 31) }, "a"],
  ["is unverified", { target: { isUnverified: true } }, undefined],
  ["awaits a canary step", { other: holding("a", 31, { hold: { step: 1, waitsFor: [] } }) }, undefined],
  ...[10, 11, 40].map((between) => [
    `has replaced nothing, beside a version at ${between}`,
    { between },
    undefined,
  ]),
  ["undoes a removal", { between: 4, other: rules({ removedUntil: 10 }) }, "a"],
])(
  "decides whether to complete a rollback that %s",
  (_, { now = 31, target, other, between = 20 }, image) => {
    const releases = view(
      server([live("a", 31, { first: A, ...target }), kept("b", between)]),
      server([], other),
    );
    expect(plan.findUnfinishedRollback(releases, now)?.image).toBe(image);
  },
);

test.each([
  ["a later refusal", [server([kept("c", 30), B], { refused: { image: "c", timestamp: 30 } })], "c"],
  ["an earlier refusal", [server([A, B], { refused: A })], undefined],
  ["a lagging server", [server([B]), server([])], "b"],
  ["an unconfigured server", [server([B]), server([], { isConfigured: false })], undefined],
  ["a running download", [server([B]), server([], holding("b", 20))], undefined],
  ["a deletion", [server([kept("c", 30, CANCELLED)], rules({ deletedAt: 30 }))], undefined],
  [
    "a later, unverified upload",
    [server([B, kept("c", 30, CANCELLED), kept("d", 40, { isUnverified: true })])],
    "c",
  ],
  ["a later upload", [server([B, kept("c", 30, CANCELLED), kept("d", 40)])], undefined],
])("chooses the version to retry after %s", (_, servers, image) => {
  expect(plan.findVersionToRerelease(view(...servers))?.image).toBe(image);
});

test.each([
  [[REJECTED, {}], { isTakenBack: true, wasRejected: true }],
  [[REJECTED, {}, {}], { isTakenBack: false, wasRejected: false }],
  [[CANCELLED, {}, {}], { isTakenBack: true, wasRejected: false }],
  [[{ isUnverified: true }, { isUnverified: false }], { isUnverified: false }],
  [[{ isUnverified: true }, { isUnverified: false, ...CANCELLED }], { isUnverified: true }],
  [[{ role: "restore" }, { role: "retry" }], { role: "retry" }],
  [[{ isRevoked: true }, { isRevoked: true, signers: ["k"] }, {}], { isRevoked: true, signers: ["k"] }],
  ...[{ annotations: { message: "m" } }, { release: { id: "r" } }, { canarySteps: [["m"]] }].map((fields) => [
    [fields, {}],
    fields,
  ]),
])("merges the reports %j in either order", (reports, merged) => {
  const servers = reports.map((fields) => server([kept("a", 10, fields)]));
  for (const order of [servers, servers.toReversed()])
    expect(view(...order).versions).toMatchObject([merged]);
});

test("a history is incomplete unless more servers report one than are silent", () => {
  expect(
    [
      [0, 0],
      [1, 1],
      [2, 1],
    ].map((counts) => isHistoryIncomplete(...counts)),
  ).toEqual([false, true, false]);
});

const restored = (role) => live("b", 41, { first: { timestamp: 20 }, role });
test.each([
  ["c", "rollout", [B, kept("c", 14, { afterFailed: true })], {}],
  ["a", "stop", [B, kept("c", 14, { afterFailed: true })], {}],
  [undefined, "stop", [B], { removedUntil: 10 }],
  ["a", "rollback", [B], { removedUntil: 10 }],
  [undefined, "rollback", [B], { deletions: [10, 4] }],
  ["a", "rollback", [B], { deletions: [9, 20] }],
  ["a", "rollback", [restored("assets")], { deletedAt: 30 }],
  [undefined, "rollback", [restored("retry")], { deletedAt: 30 }],
])(
  "returns to %s after a %s, and never to an earlier use of the path (%#)",
  (image, cause, versions, facts) => {
    const releases = view(server([A, ...versions], rules(facts)));
    expect(plan.chooseReturnTarget(releases, cause, versions[0])?.image).toBe(image);
  },
);

test.each([
  ["a", { deletedAt: 30 }],
  [undefined, { deletedAt: 30, deletions: [15] }],
  ["a", { deletedAt: 30, deletions: [15], removedUntil: 10 }],
  [undefined, { deletedAt: 15, expiredAt: 30, removedUntil: 20 }],
])("restores %s to a removed path with %j", (image, facts) => {
  expect(plan.chooseRollbackTarget(view(server([A], rules(facts))), [], 40)?.image).toBe(image);
});

test.each([
  [true, { removedUntil: 20 }],
  [true, { removedUntil: 19, expiredAt: 30 }],
  [false, { removedUntil: 20, expiredAt: 30 }],
])("a lagging server's version is current (%s) if its peer reports %j", (isPresent, facts) => {
  expect(view(server([B]), server([], rules(facts))).versions).toMatchObject([{ isPresent }]);
});
