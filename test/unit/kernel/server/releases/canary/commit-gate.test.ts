/** Tests which paths, versions and servers a canary plan applies to. */
import { expect, test } from "vitest";
import { advanceCanaries } from "../../../../../../kernel/server/releases/canary/canary.ts";
import * as gate from "../../../../../../kernel/server/releases/canary/commit-gate.ts";
import { machineOf, stateOf } from "../../../node-rig.ts";
import { A, B, PATH, serverWith, versionOf } from "../../maintenance/path-conditions.ts";

const VERSION = versionOf(A, 0);
const planOf = (steps: number[][]) => ({
  steps: steps.map((step) => step.map(machineOf)),
  retreat: versionOf(B, 1),
});

/** The server under test has the number 0. */
function rollOut(steps: number[][], condition = "idle") {
  const server = serverWith("has a A@0; start; wait 1s", condition);
  gate.beginCanary(server.node, PATH, VERSION, planOf(steps));
  return { ...server, canary: gate.canaryOf(server.node, PATH, VERSION) };
}

test.each([
  [[], false, false, 1, true],
  [[1], false, true, 2, true],
  [[1], true, false, 2, true],
  [[0, 1, 2], false, true, 3, false],
  [[0, 1, 2], true, false, 3, true],
])(
  "after %j have passed (failure: %s), may commit: %s, is at step %i, protects the rollback: %s",
  (done, hasFailed, ...expected) => {
    const { node, canary } = rollOut([[1], [0, 2]]);
    if (hasFailed) gate.recordCanaryFailure(node, canary, machineOf(2));
    for (const server of done) gate.recordCanarySuccess(canary, machineOf(server));
    gate.beginCanary(node, PATH, VERSION, canary.plan); // A second offer must not reset the progress.
    expect([
      gate.canaryAllowsCommit(node, PATH, VERSION),
      gate.canaryStepOf(canary).step,
      gate.isRollbackTarget(node, PATH, B),
    ]).toEqual(expected);
    expect(gate.isRollbackTarget(node, PATH, A) || gate.isRollbackTarget(node, "/site/b", B)).toBe(false);
  },
);

test.each([0, 1])(
  "an abort or earlier rejection fails a rollout only on one of its servers (%i)",
  (server) => {
    const { node, takeNames } = rollOut([[server]]);
    gate.failCanaryOnAbort(node, PATH, VERSION);
    gate.rememberOfferedPlan(node, "/site/b", VERSION, planOf([[server]]));
    gate.reportRejectedCanary(node, "/site/b", VERSION);
    expect([takeNames(), node.canary.running.size, node.canary.offered.size]).toEqual(
      server === 0 ? ["canary_failed canary_failed", 2, 0] : ["", 1, 1],
    );
  },
);

test("a listing completes a rollout only if it has that version without a plan", () => {
  const { node, canary } = rollOut([[1]]);
  const allowed = [
    [0, "a"],
    [2, "b"],
    [0, "b"],
  ].map(([ms, planned]) => {
    gate.recordListedPlans(
      node,
      "/site",
      [["a", stateOf(A, VERSION.timestamp + ms)]],
      new Map([[planned, canary.plan]]),
    );
    return gate.canaryAllowsCommit(node, PATH, VERSION);
  });
  expect(allowed).toEqual([false, false, true]);
});

test.each([
  ["idle", 1, "put_state", false],
  ["admitting", 1, "", true],
  ["committing", 1, "", true],
  ["pending", 0, "", true],
  ["replaced", 0, "", false],
])("a path that is %s lists %i plans, finishes with %j, and keeps its plan: %s", (condition, ...expected) => {
  const { node, takeNames } = rollOut([[0]], condition);
  const listed = gate.canariesIn(node, "/site").size;
  advanceCanaries(node);
  expect([listed, takeNames(), gate.isUnverified(node, PATH, VERSION)]).toEqual(expected);
});

test("a rollout is overdue in its own base directory after 30 seconds", () => {
  const { at } = rollOut([[1]]);
  const isOverdue = (ms: number, base = "/site") => gate.hasOverdueCanary(at(1_000 + ms), base);
  expect([isOverdue(30_000), isOverdue(30_001), isOverdue(30_001, "/web")]).toEqual([false, true, false]);
});

test("remembers the last 1,000 failed rollouts", () => {
  const { node } = serverWith("start");
  for (let ms = 0; ms <= 1_000; ms++) gate.recordFailedRelease(node, PATH, versionOf(A, ms), machineOf(1));
  expect([0, 1].map((ms) => gate.failedServerOf(node, PATH, versionOf(A, ms)))).toEqual([null, machineOf(1)]);
});
