/** The invariants of the problems: each is logged when it appears and when it ends, and leaves nothing behind. */
import { assert } from "../../../core/base/assert.ts";
import { all } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";

export function assertInvariants({ problems }: NodeState): void {
  const { list, expiring, startFindings } = problems;
  const { changed, logged, cleared } = problems.log;
  assert(
    all(list.keys(), (subject) => logged.has(subject) || changed.has(subject)),
    "a problem is logged, or will be",
  );
  assert(
    all(logged.keys(), (subject) => list.has(subject) || cleared.has(subject) || changed.has(subject)),
    "the end of a logged problem will be logged",
  );
  assert(
    all(cleared.keys(), (subject) => logged.has(subject) && (!list.has(subject) || changed.has(subject))),
    "only a logged problem that has ended waits to be logged as resolved",
  );
  assert(
    all(expiring.keys(), (subject) => list.has(subject)),
    "only a current problem has an expiry",
  );
  assert(
    all(startFindings.keys(), (subject) => list.has(subject)),
    "only a current problem has start-up findings",
  );
}
