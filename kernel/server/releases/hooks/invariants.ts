/** The invariants of the hooks: a running hook has one operation, and so does hook state that is being loaded. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { REPORTS_MAX } from "./persistent-state.ts";
import { CONCURRENT_HOOKS_MAX } from "./queue.ts";

export function assertInvariants({ hooks, runtime }: NodeState, work: OutstandingWork): void {
  const { running, loadStatus, reports } = hooks;
  assert(running.size <= CONCURRENT_HOOKS_MAX, "the running hooks are within their limit");
  assert(
    running.size === work.operations("hook", "hook_tree", "hook_changes").length,
    "each hook operation belongs to a running hook",
  );
  for (const [path, { job, op }] of running) {
    assert(job.path === path, "a running hook is indexed by its path");
    assert(
      op === null
        ? work.operations("hook_tree", "hook_changes").some((each) => each.job === job)
        : runtime.operations.waiting.get(op)?.kind === "hook",
      "a running hook waits for its list of changes or for its process",
    );
    assert(!hooks.queue.includes(job), "a running hook is not queued");
  }
  for (const [key, status] of loadStatus)
    assert(
      status === "known" || work.operations("hook_marks").some((each) => each.key === key),
      "hook state that is being loaded has a disk request",
    );
  assert(
    all(reports.values(), ({ length }) => length > 0 && length <= REPORTS_MAX),
    "a path with hook reports has a limited number of them",
  );
}
