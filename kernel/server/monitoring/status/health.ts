/** The health probes: liveness and readiness, with the same meaning as in Kubernetes, and the initial catch-up. */
import { catchUpObstacleOf } from "../../replication/anti-entropy/catch-up.ts";
import type { NodeState } from "../../state/node-state.ts";

export type Health = { readonly ok: boolean; readonly reason: string };

const REASONS: Readonly<Record<NodeState["runtime"]["phase"], string>> = {
  starting: "the server is starting: scanning its disks",
  running: "ok",
  stopping: "the server is stopping",
  failed: "the server has failed: see its log for the reason",
};

/**
 * Reports whether the server is alive. Problems do not affect liveness, because the server recovers without a restart.
 */
export function liveness({ runtime: { phase } }: NodeState): Health {
  return phase === "failed" ? { ok: false, reason: REASONS.failed } : { ok: true, reason: "ok" };
}

export function readiness({ runtime: { phase } }: NodeState): Health {
  return { ok: phase === "running", reason: REASONS[phase] };
}

/** Reports whether the server is ready and has obtained its peers' data since it started. */
export function caughtUp(node: NodeState): Health {
  const ready = readiness(node);
  if (!ready.ok || node.antiEntropy.catchUp.isDone) return ready;
  return {
    ok: false,
    reason: `catching up: ${catchUpObstacleOf(node) ?? "comparing with the other servers"}`,
  };
}

/** Formats a one-line summary of the server's state for `systemctl status`. */
export function formatHealthSummary({ runtime: { phase }, catalog, downloads, problems }: NodeState): string {
  if (phase !== "running") return REASONS[phase].replace(/^the server is /, "");
  const downloadsText = downloads.running.size === 0 ? "" : `, downloading ${downloads.running.size}`;
  const problemsText = problems.list.size === 0 ? "" : `; problems: ${problems.list.size}, see /status/`;
  return `${catalog.committed} ${catalog.committed === 1 ? "path" : "paths"}${downloadsText}${problemsText}`;
}
