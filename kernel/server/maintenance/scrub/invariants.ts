/** The invariants of scrubbing: each kind of read has at most one disk request, and a flag that says so. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { SUSPECTS_MAX } from "./scrub-scheduler.ts";

export function assertInvariants({ scrub }: NodeState, work: OutstandingWork): void {
  assert(
    Number(scrub.isReadInFlight) === work.operations("scrub").length,
    "a scrub read in flight has one disk request",
  );
  assert(
    Number(scrub.isVerifyingReport) === work.operations("reported_block").length,
    "a reported block that is being verified has one disk request",
  );
  const running = work.operations("recheck");
  assert(
    running.length === new Set(scrub.rechecks.map(({ root }) => root)).size &&
      all(running, ({ recheck }) => scrub.rechecks.find(({ root }) => root === recheck.root) === recheck),
    "each directory with queued rechecks is running its oldest",
  );
  assert(
    scrub.damaged.size <= SUSPECTS_MAX && scrub.priorityCooldowns.size <= SUSPECTS_MAX,
    "the suspect images are within their limit",
  );
}
