/** The invariants of garbage collection: a tree that is scheduled for deletion has no other use, and no work is stranded. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { isRetainedStage } from "../../state/releases/history.ts";
import { findDownloadByStage } from "../../state/replication/downloads.ts";
import { FAILED_CLEANUPS_MAX, isSameCleanup } from "./delete-queue.ts";
import { CONCURRENT_DELETES_MAX } from "./index-gc.ts";
import { LINEAGES_MAX } from "./tree-recycling.ts";

export function assertInvariants({ gc, history, downloads }: NodeState, work: OutstandingWork): void {
  const { oldTrees, recyclingRecords, failedCleanups, indexGc } = gc;
  const spares = [...recyclingRecords].flatMap(([path, each]) =>
    each.spares.map(({ spare }) => ({ path, stage: spare.stage })),
  );
  for (const { path, stage } of [...oldTrees, ...spares]) {
    assert(!isRetainedStage(history, path, stage), "a retained tree is neither deleted nor recycled");
    assert(
      findDownloadByStage(downloads, path, stage) === undefined,
      "a download's stage is neither deleted nor recycled",
    );
  }
  for (const { path, stage } of spares)
    assert(
      all(oldTrees, (old) => old.path !== path || old.stage !== stage),
      "a spare tree is not scheduled for deletion",
    );
  assert(
    all(gc.successors.keys(), (path) => downloads.running.has(path) || downloads.early.has(path)),
    "a download's recycling state ends with it",
  );
  for (const { at, request } of failedCleanups)
    assert(
      at !== Infinity || work.operations("cleanup").some((each) => isSameCleanup(each.request, request)),
      "a failed deletion has a retry time or a disk request",
    );
  assert(
    recyclingRecords.size <= LINEAGES_MAX && failedCleanups.length <= FAILED_CLEANUPS_MAX,
    "the recycling records and failed deletions are within their limits",
  );
  if (indexGc === null) return;
  const { inFlight, directories, waiting } = indexGc;
  assert(
    inFlight === work.operations("list_index_folders", "list_indexes", "drop_index").length &&
      inFlight <= CONCURRENT_DELETES_MAX,
    "index collection counts its disk requests, and limits them",
  );
  assert(
    inFlight > 0 ? directories !== null : directories === null && waiting.length === 0,
    "a pass of index collection has a disk request until it ends",
  );
}
