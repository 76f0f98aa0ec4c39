/** The invariants of the hooks: a running hook has one operation, and so does hook state that is being loaded. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { HOOK_EVENTS } from "../../../core/model/hook-events.ts";
import { holdsHookSlot } from "../../state/releases/hooks.ts";
import { REPORTS_MAX } from "./persistent-state.ts";
import { CONCURRENT_HOOKS_MAX } from "./queue.ts";

export function assertInvariants({ hooks }: NodeState, work: OutstandingWork): void {
  const { running, loadStatus, reports } = hooks;
  const slots = running.filter(holdsHookSlot);
  for (const event of HOOK_EVENTS)
    assert(
      slots.filter(({ job }) => job.kind === event).length <= CONCURRENT_HOOKS_MAX,
      "the running hooks are within their limit",
    );
  const operations = work.operations("hook", "hook_tree", "hook_changes");
  assert(
    all(operations, ({ job }) => running.some((each) => each.job === job)),
    "each hook operation belongs to a running hook",
  );
  for (const { job, phase, request } of running) {
    const isWaiting =
      phase === "services" ? request?.isCancelled === false : operations.some((each) => each.job === job);
    assert(
      isWaiting || phase === "ready",
      "a running hook waits for the disk, a service, a slot or its process",
    );
    assert(!hooks.queue.includes(job), "a running hook is not queued");
  }
  const commands = running.flatMap(({ job, phase }) =>
    phase === "process" ? `${job.kind} ${job.path}` : [],
  );
  assert(new Set(commands).size === commands.length, "a path runs one command of each kind at a time");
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
