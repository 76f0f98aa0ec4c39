/** The health probes: liveness and readiness, with the same meaning as in Kubernetes, and the initial catch-up. */
import {
  catchUpObstacleOf,
  type RejectedPath,
  rejectedPathsOf,
} from "../../replication/anti-entropy/catch-up.ts";
import type { NodeState } from "../../state/node-state.ts";

export type Health = {
  readonly ok: boolean;
  /** One line that anyone may read, so it names no path or server. */
  readonly reason: string;
  readonly rejected?: readonly RejectedPath[];
};

const NAMED_PATHS_MAX = 20;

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
  if (!ready.ok) return ready;
  const rejected = rejectedPathsOf(node);
  const details = rejected.length === 0 ? {} : { rejected };
  if (node.antiEntropy.catchUp.isDone) return { ...ready, ...details };
  return {
    ok: false,
    reason: `catching up: ${catchUpObstacleOf(node) ?? "comparing with the other servers"}`,
    ...details,
  };
}

/** Formats the body of a health check's response. Without `mayNamePaths`, it gives only the causes. */
export function formatHealth({ reason, rejected = [] }: Health, mayNamePaths: boolean): string {
  const lines = [
    ...new Set(rejected.map(({ path, cause }) => `${mayNamePaths ? printable(path) : "a path"}: ${cause}`)),
  ];
  const more = lines.length > NAMED_PATHS_MAX ? [`and ${lines.length - NAMED_PATHS_MAX} more paths`] : [];
  return `${[reason, ...lines.slice(0, NAMED_PATHS_MAX), ...more].join("\n")}\n`;
}

/** The path comes from a peer's listing, and the response is often printed to a terminal. */
function printable(path: string): string {
  return path.replace(/[\p{Cc}\p{Cf}]/gu, "?");
}

/** Formats a one-line summary of the server's state for `systemctl status`. */
export function formatHealthSummary({ runtime: { phase }, catalog, downloads, problems }: NodeState): string {
  if (phase !== "running") return REASONS[phase].replace(/^the server is /, "");
  const downloadsText = downloads.running.size === 0 ? "" : `, downloading ${downloads.running.size}`;
  const problemsText = problems.list.size === 0 ? "" : `; problems: ${problems.list.size}, see /status/`;
  return `${catalog.committed} ${catalog.committed === 1 ? "path" : "paths"}${downloadsText}${problemsText}`;
}
