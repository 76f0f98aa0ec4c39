/** Whether a server is to be restarted, and whether it is to be used, in the sense of Kubernetes' probes. */
import type { NodeState } from "./node/state.ts";

export type Health = { readonly ok: boolean; readonly reason: string };

const REASONS: Readonly<Record<NodeState["life"]["phase"], string>> = {
  starting: "the server is starting: scanning its disks",
  running: "ok",
  stopping: "the server is stopping",
  failed: "the server has failed: see its log for the reason",
};

/** A problem is no reason to restart a server: it goes on by itself when the cause is gone. */
export function liveness({ life: { phase } }: NodeState): Health {
  return phase === "failed" ? { ok: false, reason: REASONS.failed } : { ok: true, reason: "ok" };
}

export function readiness({ life: { phase } }: NodeState): Health {
  return { ok: phase === "running", reason: REASONS[phase] };
}

/** One line for `systemctl status`. */
export function healthWords({ life: { phase }, catalog, downloads, problems }: NodeState): string {
  if (phase !== "running") return REASONS[phase].replace(/^the server is /, "");
  const fetching = downloads.running.size === 0 ? "" : `, downloading ${downloads.running.size}`;
  const wrong = problems.list.size === 0 ? "" : `; problems: ${problems.list.size}, see /status/`;
  return `${catalog.committed} ${catalog.committed === 1 ? "path" : "paths"}${fetching}${wrong}`;
}
