/** The invariants of retention: a removal owns its path, and is either in flight or scheduled for a retry. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import type { VPath } from "../../../core/model/ids.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import { REMOVALS_STUCK_MAX } from "./retention.ts";

export function assertInvariants(
  { retention, gc, catalog, downloads }: NodeState,
  work: OutstandingWork,
): void {
  const { running, stuck } = retention;
  const attempts = [...work.operations("remove"), ...gc.failedRemovals.map(({ waiting }) => waiting)];
  assert(
    running.size === attempts.length && all(attempts, ({ path }) => running.has(path)),
    "a running removal has one disk request or one scheduled retry",
  );
  assert(
    all(running.keys(), (path) => !downloads.running.has(path)),
    "a path is not downloaded during its removal",
  );
  for (const [base, { entries }] of catalog.bases)
    for (const [name, entry] of entries)
      assert(
        (entry.work === "removing") === running.has(`${base}/${name}` as VPath),
        "exactly the paths with a running removal are marked as being removed",
      );
  assert(
    stuck.size <= REMOVALS_STUCK_MAX && all(stuck, (path) => running.has(path)),
    "a limited number of running removals count as stuck",
  );
  for (const [path, { image, timestamp }] of retention.markedForRemoval) {
    const { committed } = getEntry(catalog, path);
    assert(
      committed?.image !== image ||
        committed.timestamp !== timestamp ||
        catalog.sparse.get(path)?.isHidden === true,
      "a version that is marked for removal is hidden from listings",
    );
  }
}
