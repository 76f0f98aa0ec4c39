/** The invariants of cluster authentication. */
import { assert } from "../../../core/base/assert.ts";
import { isAscending } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { shortKeyIds } from "../../state/cluster/auth-envelope.ts";
import { sealOverheadBytes, UNLISTED_RESPONSES_MAX } from "../../state/cluster/auth.ts";
import { QUERIES_IN_FLIGHT_MAX } from "./peer-modes.ts";
import { WINDOW_SIZE, WINDOWS_MAX } from "./replay-window.ts";

export function assertInvariants({ auth, config, gossip }: NodeState, work: OutstandingWork): void {
  assert(auth.accepts === shortKeyIds(config.security.keys), "datagrams announce the current cluster keys");
  assert(
    gossip.view.sealBytes === sealOverheadBytes(config.security),
    "packets leave space for the current envelope",
  );
  assert(
    auth.modeQueriesInFlight === work.operations("mode").length,
    "the mode queries in flight are counted",
  );
  assert(auth.modeQueriesInFlight <= QUERIES_IN_FLIGHT_MAX, "the mode queries are within their limit");
  assert(
    auth.unlistedBudget >= 0 && auth.unlistedBudget <= UNLISTED_RESPONSES_MAX,
    "the budget of responses to unlisted hosts is not overdrawn",
  );
  assert(auth.replayWindows.size <= WINDOWS_MAX, "the replay windows are within their limit");
  for (const { floor, counts } of auth.replayWindows.values())
    assert(
      counts.length <= WINDOW_SIZE && isAscending(counts, Number) && (counts[0] ?? Infinity) > floor,
      "a replay window has a limited number of distinct sequence numbers, sorted and above its floor",
    );
}
