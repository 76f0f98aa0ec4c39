/** The invariants of canary rollouts. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import { REMEMBERED_PLANS_MAX, versionKey } from "./commit-gate.ts";

export function assertInvariants({ canary }: NodeState): void {
  for (const [key, { path, version, plan, done, failed, rollbackAt }] of canary.running) {
    const planned = plan.steps.flat();
    assert(key === versionKey(path, version), "a rollout is indexed by its version");
    assert(
      all(done, (machine) => planned.includes(machine)),
      "only a server of the plan passes a rollout",
    );
    assert(
      rollbackAt === null || (failed !== null && plan.retreat !== null),
      "a rollback is submitted only after a failure, and only if the plan has one",
    );
  }
  assert(
    canary.offered.size <= REMEMBERED_PLANS_MAX && canary.ended.size <= REMEMBERED_PLANS_MAX,
    "the remembered plans and failures are within their limit",
  );
}
