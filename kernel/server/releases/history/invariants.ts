/** The invariants of the retained versions. */
import { assert } from "../../../core/base/assert.ts";
import { matchesCounts } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { CHANGED_PATHS_MAX } from "../../state/releases/history.ts";

export function assertInvariants({ history }: NodeState, work: OutstandingWork): void {
  const { retained, uses } = history;
  for (const versions of retained.values()) {
    assert(versions.length > 0, "a path without retained versions has no entry");
    assert(
      new Set(versions.map(({ stage }) => stage)).size === versions.length,
      "a tree is retained only once",
    );
    assert(
      versions.every(
        ({ version }, at) => version.timestamp <= (versions[at - 1]?.version.timestamp ?? Infinity),
      ),
      "retained versions are ordered newest first",
    );
  }
  assert(
    matchesCounts(
      uses,
      [...retained.values()].flat().map(({ version }) => version.image),
    ),
    "an image's use count is the number of its retained versions",
  );
  for (const estimate of history.estimates.values())
    assert(
      estimate.bytes !== null ||
        work.operations("count_reclaimable").some((each) => each.estimate === estimate),
      "an estimate that is being computed has a disk request",
    );
  assert(history.changedAt.size <= CHANGED_PATHS_MAX, "the recently changed paths are within their limit");
}
