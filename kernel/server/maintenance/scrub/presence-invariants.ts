/** The invariants of the presence check: a restore belongs to a missing path, and a queued one is in the queue. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { isMissingAt } from "../../../reconciliation/catalog.ts";
import { SUSPECTS_MAX } from "./scrub-scheduler.ts";

export function assertInvariants({ presence, catalog }: NodeState, work: OutstandingWork): void {
  const { busyRoots, restores, offered } = presence;
  const checks = work.operations("find_deleted");
  assert(
    busyRoots.size === checks.length && all(checks, ({ root }) => busyRoots.has(root)),
    "a directory that is being checked has one disk request",
  );
  for (const [path, { isQueued }] of restores) {
    assert(isMissingAt(catalog, path), "only a missing path is restored");
    assert(!isQueued || offered.includes(path), "a queued restore waits for a repair slot");
  }
  assert(
    presence.suspected.size <= SUSPECTS_MAX,
    "the paths that await a second look are within their limit",
  );
}
