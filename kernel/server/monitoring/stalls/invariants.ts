/** The invariants of stall detection, which would otherwise report a finished request as frozen, or stop probing. */
import { assert } from "../../../core/base/assert.ts";
import { all, isAscending, sum } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { PROBED_PEERS_MAX } from "./connectivity-probes.ts";

export function assertInvariants({ stalls, runtime, now }: NodeState, work: OutstandingWork): void {
  assert(
    all(stalls.disks.inFlight.keys(), (op) => runtime.operations.waiting.has(op)),
    "a disk request is timed only until its result arrives",
  );
  assert(
    isAscending(stalls.disks.inFlight.keys(), Number),
    "the timed disk requests are ordered oldest first",
  );
  assert(stalls.probes.size <= PROBED_PEERS_MAX, "the probed peers are within their limit");
  for (const [address, { inFlight, fault, suspected }] of stalls.probes) {
    // The requests of an earlier probe of the address may still be in flight too.
    assert(
      inFlight <= sum(work.operations("trial"), (each) => each.address === address),
      "a connectivity probe waits only for requests in flight",
    );
    assert(fault === null || suspected !== null, "a connectivity fault is suspected before it is confirmed");
  }
  assert(stalls.checkedAt <= now.mono, "the last stall check is not in the future");
}
