/** The invariants of the voting state. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";

export function assertInvariants({ votes, admission }: NodeState, _work: OutstandingWork): void {
  for (const { consultations } of votes.directories.values())
    assert(
      all(
        consultations,
        ({ purpose }) => purpose.kind !== "reserve" || admission.uploads.has(purpose.ticket),
      ),
      "a reservation belongs to an upload in admission",
    );
}
