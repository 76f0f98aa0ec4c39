/** The invariants of the voting state. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import { keyOf } from "../../../core/model/ids.ts";
import { GRANTS_MAX, isDissolved, VOTERS_MAX } from "../../../core/model/votes.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import type { DirectoryVotes } from "../../state/replication/votes.ts";
import { isActiveVoter } from "./register.ts";

export function assertInvariants({ votes, admission }: NodeState, work: OutstandingWork): void {
  for (const directory of votes.directories.values()) {
    const { key, consultations, task, rounds, isLoading, saving } = directory;
    const countOf = (kind: "load_votes" | "save_votes"): number =>
      work.operations(kind).filter((each) => each.key === key).length;
    assert(countOf("load_votes") === Number(isLoading), "a directory that is loading has one read in flight");
    assert(
      countOf("save_votes") === Number(saving !== null),
      "a batch that is being saved has one write in flight",
    );
    assert(task === null || rounds.has(task.round.id), "the round of the epoch's task receives its replies");
    for (const { purpose, round } of consultations) {
      assert(round === null || rounds.has(round.id), "the round of a consultation receives its replies");
      assert(
        purpose.kind !== "reserve" || admission.uploads.has(purpose.ticket),
        "a reservation belongs to an upload in admission",
      );
    }
    assert(
      directory.firstSwitchAt === null || votes.wakeAt !== null,
      "a switch that waits for the first voters has a timer",
    );
    assertEpoch(directory);
    assertRecords(directory);
  }
}

function assertEpoch(directory: DirectoryVotes): void {
  const { stored, task, records, foreign } = directory;
  assert(foreign.size <= VOTERS_MAX, "the addresses of other clusters are within their limit");
  if (stored === null)
    return assert(task === null && records.size === 0, "nothing is decided before the files are read");
  const { epoch, accepted, promised } = stored;
  assert(
    accepted === null || (promised !== null && accepted.ballot.round <= promised.round),
    "an accepted proposal is covered by a promise",
  );
  assert(!isDissolved(epoch) || epoch?.id === epoch?.cluster, "a dissolved epoch has the ID of its cluster");
  assert(
    !isActiveVoter(directory) || !(isDissolved(epoch) || isDissolved(accepted?.epoch)),
    "a server that has accepted a dissolution does not vote",
  );
}

function assertRecords({ key, records, sortedPaths }: DirectoryVotes): void {
  assert(
    sortedPaths === null || sortedPaths.length === records.size,
    "the sorted paths are those of the records",
  );
  for (const [path, record] of records) {
    assert(record.path === path && keyOf(path) === key, "a record is filed under its path and directory");
    assert(record.grants.length <= GRANTS_MAX, "the grants of a path are within their limit");
    assert(
      all(record.grants, ({ version }) => version.timestamp <= record.reserved),
      "the reservation of a path covers its grants",
    );
  }
}
