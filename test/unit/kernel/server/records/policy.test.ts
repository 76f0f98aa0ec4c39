/** Tests which versions and deletions a directory's policy permits, and the problems that it reports. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../../kernel/boundary/config.ts";
import type { SignedRecord } from "../../../../../kernel/core/model/record.ts";
import {
  hasHadPolicy,
  policiesFor,
  policyOf,
  recordRejection,
} from "../../../../../kernel/server/records/policy-history.ts";
import { reportPolicyProblems } from "../../../../../kernel/server/records/policy-problems.ts";
import { judgeRemoval, judgeVersion } from "../../../../../kernel/server/records/policy.ts";
import {
  findApprovalRemedy,
  noteRefusedKey,
  reportRevokedApprovals,
} from "../../../../../kernel/server/records/revoked-approvals.ts";
import { createStory } from "../../../../support/story/interpreter.ts";
import { pathOf, START_WALL_MS } from "../../node-rig.ts";
import {
  A,
  apply,
  approval,
  B,
  C,
  deletion,
  deployment,
  keyOf,
  PATH,
  PROD,
  scopeOf,
  serverAfter,
  signing,
  type Step,
  TWO_KEYS,
  versionOf,
} from "./records-rig.ts";

const APPROVED = [TWO_KEYS, approval(B, 5, { expires: 10 }), signing(B, 10)];
const REVOKED = [...APPROVED, 20, { keys: [1, 3] }];
const ROLLBACK = deployment(B, 50, { action: "rollback" });
const [REQUIRED, EXPIRED] = ["approval_required", "approval_expired"];
const OTHER = { path: pathOf("b") };

test.each<[string, Step[], string | null, string | null]>([
  ["no policy", [], null, null],
  ["no approval", [TWO_KEYS], REQUIRED, REQUIRED],
  ["a policy as old as the version", [50, TWO_KEYS], REQUIRED, REQUIRED],
  ["a policy newer than the version", [51, TWO_KEYS], REQUIRED, null],
  ["a policy that was lifted", [TWO_KEYS, 55, {}], null, null],
  ["two unsatisfied policies", [TWO_KEYS, 55, PROD], "record_missing", REQUIRED],
  ["an approval that is valid until now", [TWO_KEYS, approval(B, 5, { expires: 60 })], null, null],
  ["an approval that has expired since", [TWO_KEYS, approval(B, 5, { expires: 50 })], EXPIRED, null],
  ["an approval that had expired", [TWO_KEYS, approval(B, 5, { expires: 49 })], EXPIRED, EXPIRED],
  ["its signer's approval", [TWO_KEYS, approval(B, 5, { key: 1 })], "approval_same_key", "approval_same_key"],
  ["an unknown key's approval", [TWO_KEYS, approval(B, 5, { key: 9 })], REQUIRED, REQUIRED],
  ["one of two approvals", [{ requiredSignatures: 3 }, approval(B, 5)], REQUIRED, REQUIRED],
  ["another image's approval", [TWO_KEYS, approval(C, 5, { expires: 50 })], REQUIRED, "approval_mismatch"],
  ["another path's approval", [TWO_KEYS, approval(B, 5, OTHER)], "approval_mismatch", "approval_mismatch"],
  ["an unrelated approval", [TWO_KEYS, approval(C, 5, OTHER)], REQUIRED, REQUIRED],
  ["another image's used approval", [TWO_KEYS, approval(C, 5), signing(C, 6)], REQUIRED, REQUIRED],
  ["another image's expiry", [TWO_KEYS, deployment(C, 5, { expires: 99 })], REQUIRED, REQUIRED],
  ["a deletion's approval", [TWO_KEYS, approval(undefined, 5)], REQUIRED, REQUIRED],
  ["the right environment", [PROD, deployment(B, 50, PROD)], null, null],
  [
    "another environment",
    [PROD, deployment(B, 50, { environment: "qa" })],
    "wrong_environment",
    "wrong_environment",
  ],
  [
    "another key's record",
    [PROD, deployment(B, 50, { ...PROD, key: 2 })],
    "record_missing",
    "record_missing",
  ],
  [
    "an approval for no environment",
    [{ ...TWO_KEYS, ...PROD }, deployment(B, 50, PROD), approval(B, 5)],
    REQUIRED,
    REQUIRED,
  ],
  ["an earlier approved deployment", APPROVED, EXPIRED, null],
  ["a rollback to it", [...APPROVED, ROLLBACK], null, null],
  ["an approver who was revoked later", REVOKED, REQUIRED, REQUIRED],
  ["a rollback despite that", [...REVOKED, ROLLBACK], null, null],
  ["a retry despite that", [...REVOKED, deployment(B, 50, { action: "retry" })], REQUIRED, REQUIRED],
  [
    "an approver who was already revoked",
    [...APPROVED, 10, { keys: [1] }, 20, { keys: [1] }, ROLLBACK],
    REQUIRED,
    REQUIRED,
  ],
  [
    "a rollback to a revoked signature",
    [TWO_KEYS, signing(B, -5, { key: 3 }), { keys: [1] }, ROLLBACK],
    REQUIRED,
    REQUIRED,
  ],
  ["a rollback to before the policy", [TWO_KEYS, signing(B, -5), ROLLBACK], null, null],
  ["a rollback to an unapproved version", [TWO_KEYS, signing(B, 10), ROLLBACK], REQUIRED, REQUIRED],
])("judges the version of a client and of a peer with %s", (_, steps, ...expected) => {
  const node = serverAfter("has a A@-1; start", ...steps, 60);
  expect(
    (["client", "peer"] as const).map((from) =>
      judgeVersion(node, scopeOf(node, from), versionOf(B, 50), [keyOf(1)], []),
    ),
  ).toEqual(expected);
});

test.each<[string, Step[], string | null]>([
  ["has a B@50; start", [PROD], null],
  ["has a null promised=B@50; start", [PROD], null],
  ["has a null published=B@50; start", [PROD], null],
  ["has a B@40; start", [PROD], "record_missing"],
  ["has a B@40; start", [TWO_KEYS], null],
  ["begin; done recover adopt kept=[B@10{stage=s}]", [TWO_KEYS, ROLLBACK], null],
  ["begin; done recover adopt kept=[C@10{stage=s}]", [TWO_KEYS, ROLLBACK], REQUIRED],
  ["begin; done recover adopt kept=[B@10{stage=s isTakenBack=true}]", [...REVOKED, ROLLBACK], REQUIRED],
])("exempts only a version that the server has already accepted: %s (%#)", (commands, steps, expected) => {
  const node = serverAfter(commands, ...steps);
  expect(judgeVersion(node, scopeOf(node, "client"), versionOf(B, 50), [keyOf(1)], [])).toBe(expected);
});

test.each<[string, Step[], SignedRecord[], string | null]>([
  ["", [], [deletion(9)], null],
  ["appendOnly=true", [], [deletion(9)], "delete_not_allowed"],
  ["appendOnly=true", [{ allowDelete: true, ...TWO_KEYS }], [deletion(9)], null],
  ["", [{ allowDelete: false }], [deletion(9)], "delete_not_allowed"],
  ["", [PROD], [deletion(9)], "record_missing"],
  ["", [TWO_KEYS, approval(A, 5)], [deletion(9)], REQUIRED],
  ["", [TWO_KEYS, approval(undefined, 5)], [deletion(9)], null],
  ["", [TWO_KEYS], [deletion(9), deletion(9, { key: 2 })], null],
  ["", [TWO_KEYS], [deployment(A, 9, { expires: 99 })], "delete_not_allowed"],
  ["", [], [deployment(A, 9, { expires: 99 })], null],
])(
  "permits a removal by allow-delete, or else by the threshold (%#)",
  (options, steps, records, expected) => {
    const node = serverAfter(`start ${options}`, ...steps);
    expect(judgeRemoval(node, scopeOf(node, "client"), records)).toBe(expected);
  },
);

test("does not grant what a policy has refused when that policy is lifted", () => {
  const node = serverAfter("start", 10, TWO_KEYS);
  for (const time of [5, 30, 20]) recordRejection(node, PATH, START_WALL_MS + time);
  apply(node, 40, {});
  const thresholdsAt = (time: number) =>
    policiesFor(node, scopeOf(node, "peer"), START_WALL_MS + time).map((each) => each.requiredSignatures);
  expect([9, 10, 30, 31, 40].map(thresholdsAt)).toEqual([[1, 2, 1], [2], [2], [2, 1], [1]]);
  expect([policyOf(node, "site"), hasHadPolicy(node, "site")]).toEqual([null, true]);
});

test("keeps the first policy and the latest 255", () => {
  const node = serverAfter("start");
  for (let time = 2; time <= 258; time++) apply(node, time, { requiredSignatures: time });
  const thresholds = policiesFor(node, scopeOf(node, "peer"), 0).map((each) => each.requiredSignatures);
  expect([thresholds.slice(0, 3), thresholds.length]).toEqual([[1, 2, 4], 257]);
});

test.each([
  [DEFAULT_LIMITS.futureSkewMs, DEFAULT_LIMITS.futureSkewMs],
  [DEFAULT_LIMITS.futureSkewMs + 1, 0],
])("dates a policy from %i ms in the future to %i when the clock is corrected", (ahead, since) => {
  expect(policyOf(serverAfter("start", ahead, TWO_KEYS, 0, TWO_KEYS), "site")?.since).toBe(
    START_WALL_MS + since,
  );
});

test.each([
  [{}, 1],
  [TWO_KEYS, 2],
])("fetches a listing again only if the policy has changed: %j", (policy, fetches) => {
  const { scene, run } = createStory("has a A@0; start; wait 1s; lists n1 a=B@-5");
  apply(scene.rig.node, policy);
  run("wait 2s; lists n1 a=B@-5");
  expect(scene.counts.get("GetBaseDir")).toBe(fetches);
});

test.each<[string, Step[], RegExp]>([
  ["all", [TWO_KEYS, { keys: [1, 2] }], /^$/],
  ["all", [PROD, { keys: [] }], /^$/],
  [
    "all",
    [TWO_KEYS, { keys: [1] }],
    /^required-signatures is 2, but the directory has 1 deploy key, .*: add/,
  ],
  ["[hooks]", [], /^$/],
  ["[hooks]", [{ requiredSignatures: 4 }], /3 deploy keys, .*; the release on n1.*: add .*; upgrade/],
])("reports a policy that has too few keys or that a peer ignores (%#)", (features, steps, expected) => {
  const node = serverAfter(`start; gossip n1 ConfigSync features=${features}`, ...steps);
  reportPolicyProblems(node);
  expect(node.problems.list.get("policy of site")?.what ?? "").toMatch(expected);
});

test("reports a live version whose approver is revoked until another key approves it", () => {
  const node = serverAfter("has a B@10; has b C@10; start", ...APPROVED, signing(C, 10, OTHER), 20);
  const problemsAfter = (step: Step) => {
    reportRevokedApprovals(apply(node, step));
    return [...node.problems.list.keys()];
  };
  expect([20, { keys: [1, 3] }, approval(B, 20, { key: 3 }), { keys: [1] }, {}].map(problemsAfter)).toEqual([
    [],
    ["approval of /site/a"],
    [],
    ["approval of /site/a"],
    [],
  ]);
});

test.each<[Step[], SignedRecord, string | undefined]>([
  [APPROVED, deployment(B, 5), undefined],
  [REVOKED, deployment(B, 5), ""],
  [[], approval(B, 5), ""],
  [[PROD], signing(B, 5), " --environment prod"],
])("suggests a new approval only if a refused key would have counted (%#)", (steps, refused, option) => {
  const node = serverAfter("start", ...steps);
  noteRefusedKey(node, refused.statement);
  expect(
    findApprovalRemedy(node, PATH, versionOf(B, 10))?.match(/approve -d \/site\/a(.*) --version/)?.[1],
  ).toBe(option);
});
