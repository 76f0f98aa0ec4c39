/**
 * Responds to the health probes. The package starts a server before it is configured, and such a server has no peers to catch
 * up with, so `/caught-up` must not let a load balancer send traffic to it. A real single server lists itself, or has data.
 */
import { type Health, healthOf } from "../../../kernel/server/monitoring/status/status.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";

export function probeHealth(node: NodeState, path: string): Health | null {
  const health = healthOf(node, path);
  const isBlank = node.gossip.view.listed.size === 0 && node.catalog.committed === 0;
  return path.startsWith("/caught-up") && health?.ok === true && isBlank
    ? { ok: false, reason: "not configured: peers.txt lists no servers, and nothing has been deployed" }
    : health;
}
