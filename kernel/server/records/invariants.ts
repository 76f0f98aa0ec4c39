/** The invariants of the records: a log's indexes agree with its entries, and each wait has an operation that ends it. */
import { assert } from "../../core/base/assert.ts";
import { all, isAscending, sum } from "../../core/base/iterables.ts";
import type { NodeState } from "../state/node-state.ts";
import type { OutstandingWork } from "../state/outstanding-work.ts";
import {
  combineDigests,
  EMPTY_LOG_DIGEST,
  hasRecord,
  isRemoval,
  type RecordLog,
} from "../../reconciliation/record-log.ts";
import { isDurable, RECONCILED_MAX } from "./log-store.ts";
import { VERIFYING_BATCHES_MAX } from "./receive-records.ts";
import { REPORTED_MAX } from "./reconcile-logs.ts";
import { REFUSED_APPROVALS_MAX } from "./revoked-approvals.ts";

export function assertInvariants({ records, config }: NodeState, work: OutstandingWork): void {
  const { directories, verifying, reconciliation } = records;
  assert(
    directories.size === config.directories.length &&
      all(config.directories, ({ key }) => directories.has(key)),
    "exactly the served directories have a log",
  );
  let digest = EMPTY_LOG_DIGEST;
  for (const directory of directories.values()) {
    const saves = sum(work.operations("save_log"), (each) => each.directory === directory);
    assert(saves === Number(directory.saving !== null), "a log that is being saved has one disk request");
    assert(directory.isReadable || saves === 0, "an unreadable log is never written");
    assert(
      all(directory.waiting, ({ buckets }) => !isDurable(directory, buckets)),
      "a client waits only for unsaved records",
    );
    assertLogAgrees(directory.log);
    if (directory.log.digest !== EMPTY_LOG_DIGEST) digest = combineDigests(digest, directory.log.digest);
  }
  assert(records.digest === digest, "the gossiped digest covers all logs");
  assert(
    verifying === sum(work.operations("verify_records"), ({ source }) => source.kind === "peer"),
    "the peers' batches that are being verified are counted",
  );
  assert(
    reconciliation?.isBusy !== true || verifying > 0 || work.requests("records").length > 0,
    "a busy reconciliation has a request or a verification",
  );
  // A reconciliation's own batch does not wait for the limit.
  assert(
    verifying <= VERIFYING_BATCHES_MAX + 1,
    "the batches that are being verified are within their limit",
  );
  assert(
    records.reported.size <= REPORTED_MAX && records.reconciled.size <= RECONCILED_MAX,
    "the peers' log digests are within their limits",
  );
  assert(
    records.refusedApprovals.size <= REFUSED_APPROVALS_MAX,
    "the refused approvals are within their limit",
  );
}

function assertLogAgrees(log: RecordLog): void {
  const { entries, paths, removals, buckets } = log;
  assert(
    entries.every(({ time }, at) => time >= (entries[at - 1]?.time ?? time)),
    "a log is in order of time",
  );
  assert(
    entries.length === sum(paths.values(), ({ length }) => length),
    "a log indexes each entry by its path",
  );
  for (const [path, own] of paths)
    assert(
      own.length > 0 && all(own, (entry) => entry.path === path) && isAscending(own, ({ time }) => time),
      "a path's entries are its own, oldest first",
    );
  assert(
    sum(entries, ({ records }) => records.length) === sum(buckets.values(), ({ records }) => records.size),
    "each record is in one entry and one bucket",
  );
  assert(
    sum(entries, ({ records }) => sum(records, ({ statement }) => isRemoval(statement))) ===
      sum(removals.values(), (own) => sum(own, (record) => hasRecord(log, record))),
    "a log indexes each of its removals",
  );
}
