/** The invariants of admission: every upload waits for exactly one thing, and a path stores one upload at a time. */
import { assert } from "../../../core/base/assert.ts";
import { all, sum } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { PENDING_REVERTS_MAX } from "./revert-failed-writes.ts";
import { RECENT_SIGNERS_MAX } from "./verify-signatures.ts";

export function assertInvariants({ admission, votes, config }: NodeState, work: OutstandingWork): void {
  const { uploads, queues, storing, reverts } = admission;
  const reserving = sum(votes.directories.values(), ({ consultations }) =>
    sum(consultations, ({ purpose }) => purpose.kind === "reserve"),
  );
  const verifying = work.operations("verify", "verify_attached");
  assert(uploads.size <= config.limits.pendingUploadsMax, "the uploads in admission are within their limit");
  assert(
    uploads.size === verifying.length + reserving + sum(queues.values(), ({ length }) => length),
    "an upload is being verified, waits for the voters or is queued",
  );
  assert(
    all(verifying, ({ ticket }) => uploads.has(ticket)),
    "a verification belongs to an upload",
  );
  for (const [path, tickets] of queues)
    assert(
      tickets.length > 0 && all(tickets, (ticket) => uploads.get(ticket)?.path === path),
      "a path's queue is not empty, and has only uploads to that path",
    );
  const stores = work.operations("store");
  assert(
    storing.size === stores.length && all(stores, ({ ticket }) => storing.has(ticket)),
    "an upload that is being stored has one disk request",
  );
  for (const ticket of storing.keys()) {
    const upload = uploads.get(ticket);
    assert(
      upload !== undefined && queues.get(upload.path)?.[0] === ticket,
      "only the head of a queue is stored",
    );
  }
  const reverting = work.operations("revert_records");
  for (const [path, { isRunning, isOutdated }] of reverts) {
    assert(isRunning === reverting.some((each) => each.path === path), "a running revert has a disk request");
    assert(isRunning || !isOutdated, "only a running revert is outdated");
  }
  assert(admission.drafts.size <= config.limits.pendingUploadsMax, "the drafts are within their limit");
  assert(reverts.size <= PENDING_REVERTS_MAX, "the pending reverts are within their limit");
  assert(admission.signers.length <= RECENT_SIGNERS_MAX, "the recent signers are within their limit");
}
