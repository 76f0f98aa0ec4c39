/**
 * Reports that the server refuses connections or watches because it has reached a limit. The refused client cannot tell this
 * from an outage.
 *
 * Anyone who can connect can raise this problem, so all addresses share one subject, and it must not affect a health probe.
 */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { Event } from "../../../boundary/event.ts";
import { DEFAULT_LIMITS } from "../../../boundary/config.ts";
import type { ConnId } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { reportExpiringProblem } from "./expiring-problems.ts";

const LIFETIME_MS = 60_000;

export function reportRefusedConnection(
  node: NodeState,
  { host, limit, scope, max }: Extract<Event, { kind: "conn_refused" }>,
): void {
  report(node, problemOf("connection_limit", { address: host, protocol: limit, scope, limit: max }));
}

/** @param limit  `watchers` for the number of watching connections, `paths` for the memory of their paths */
export function reportRefusedWatch(node: NodeState, conn: ConnId, limit: "watchers" | "paths"): void {
  const { watchersMax } = node.config.limits;
  // Without the port, successive refusals of one host have the same message.
  const host = node.connections.conns.get(conn)?.address.replace(/:\d+$/, "") ?? "a client";
  const scope = limit === "watchers" && watchersMax < DEFAULT_LIMITS.watchersMax ? "open_files" : limit;
  report(node, problemOf("watch_limit", { address: host, scope, limit: watchersMax }));
}

function report(node: NodeState, problem: Problem): void {
  reportExpiringProblem(node, "refused connections", problem, LIFETIME_MS);
}
