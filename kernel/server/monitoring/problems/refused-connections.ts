/**
 * Reports that the server refuses connections or watches because it has reached a limit. The refused client cannot tell this
 * from an outage.
 *
 * Anyone who can connect can raise this problem, so all addresses share one subject, and it must not affect a health probe.
 */
import type { Event } from "../../../boundary/event.ts";
import { DEFAULT_LIMITS } from "../../../boundary/config.ts";
import type { ConnId } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { reportExpiringProblem } from "./expiring-problems.ts";

const LIFETIME_MS = 60_000;

const REMEDIES = {
  websocket: {
    address:
      "run fewer clients at that address, or raise --max-connections, of which an address gets an eighth",
    total: "raise --max-connections, or spread the clients over more servers",
  },
  tcp: {
    address: "run fewer clients at that address, or spread them over more servers",
    total: "spread the clients over more servers, or block unwanted ones in the firewall",
  },
} as const;

export function reportRefusedConnection(
  node: NodeState,
  { host, limit, scope, max }: Extract<Event, { kind: "conn_refused" }>,
): void {
  const connections = `${limit === "tcp" ? "TCP" : "WebSocket"} connections`;
  const reached = `${max} ${connections} ${scope === "address" ? "per address" : "in total"}`;
  report(node, `refused a connection from ${host} at the limit of ${reached}: ${REMEDIES[limit][scope]}`);
}

/** @param limit  `watchers` for the number of watching connections, `paths` for the memory of their paths */
export function reportRefusedWatch(node: NodeState, conn: ConnId, limit: "watchers" | "paths"): void {
  const { watchersMax } = node.config.limits;
  // Without the port, successive refusals of one host have the same message.
  const host = node.connections.conns.get(conn)?.address.replace(/:\d+$/, "") ?? "a client";
  const reached = limit === "watchers" ? `of ${watchersMax} watching connections` : "on watched paths";
  const remedy =
    limit === "watchers" && watchersMax < DEFAULT_LIMITS.watchersMax
      ? "raise the server's limit on open files (LimitNOFILE= in the systemd unit)"
      : "spread the watchers over more servers";
  report(node, `refused a watch from ${host} at the limit ${reached}, so that client polls: ${remedy}`);
}

function report(node: NodeState, message: string): void {
  reportExpiringProblem(node, "refused connections", message, LIFETIME_MS);
}
