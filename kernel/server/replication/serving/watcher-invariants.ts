/** The invariants of the clients' watches: their memory is accounted for, and no change is withheld. */
import { assert } from "../../../core/base/assert.ts";
import { all, sum } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import { PATH_OVERHEAD_BYTES, SESSION_BYTES_MAX, WATCHED_BYTES_MAX } from "./push-versions.ts";

export function assertInvariants({ watchers, connections, config }: NodeState): void {
  const { sessions } = watchers;
  for (const [conn, { reported, suspects, held, bytes }] of sessions) {
    assert(connections.conns.has(conn), "a watch session ends with its connection");
    assert(
      bytes === sum(reported.keys(), ({ length }) => PATH_OVERHEAD_BYTES + length),
      "a session counts the memory of its paths",
    );
    assert(bytes <= SESSION_BYTES_MAX, "a session's memory is within its limit");
    assert(
      all(suspects, (path) => reported.has(path)),
      "only a watched path is examined for changes",
    );
    assert(held === null || suspects.size === 0, "a request is held only while there is nothing to examine");
  }
  assert(
    watchers.bytes === sum(sessions.values(), ({ bytes }) => bytes),
    "the memory of all sessions is counted",
  );
  assert(
    sessions.size <= config.limits.watchersMax && watchers.bytes <= WATCHED_BYTES_MAX,
    "the watch sessions are within their limits",
  );
}
