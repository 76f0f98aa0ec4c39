/** The health probes: liveness and readiness, with the same meaning as in Kubernetes, and the initial catch-up. */
import {
  catchUpObstacleOf,
  type RejectedPath,
  rejectedPathsOf,
} from "../../replication/anti-entropy/catch-up.ts";
import type { NodeState } from "../../state/node-state.ts";
import { directoryAt, directoryFor } from "../../../boundary/config.ts";
import { percentDecode } from "../../../boundary/status/status-page-parser.ts";
import { levelOf, parseVPath, type VPath } from "../../../core/model/ids.ts";
import { pathsServedElsewhere } from "../../maintenance/scrub/missing-paths.ts";
import { unavailableDirectories } from "../../maintenance/scrub/unmounted-volumes.ts";
import { pathStateAt, treeHealthOf } from "../../state/path-state.ts";
import { joinObstacleOf } from "../../replication/anti-entropy/join.ts";
import { mayBeVerifiedElsewhere } from "../../replication/anti-entropy/verified-copies.ts";
import { STARTING_SERVICES } from "../../../boundary/systemd.ts";
import { countStoredPaths, unverifiedPaths } from "../../state/path-inventory.ts";

export type Health = {
  readonly ok: boolean;
  /** One line that anyone may read, so it names no path or server. */
  readonly reason: string;
  readonly rejected?: readonly RejectedPath[];
};

const NAMED_PATHS_MAX = 20;

const VERIFIED_ELSEWHERE =
  "verifying: this server may have the files of another version, so use the other servers";
/** Doubtful files are better than none, and every server has them after the restore of a whole cluster. */
const VERIFIED_NOWHERE =
  "verifying: this server may have the files of another version, but no reachable server has a verified copy";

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

/** Responds to `/caught-up?path=PATH&path=...`. A mistyped query fails, because it would otherwise check nothing. */
export function caughtUpWith(node: NodeState, query: string): Health {
  const scope: VPath[] = [];
  for (const field of query.split("&")) {
    const path = field.startsWith("path=")
      ? parseVPath(percentDecode(field.slice(5)).replace(/\/$/, ""))
      : null;
    const levels = path === null ? undefined : directoryAt(node.config, path)?.numLevels;
    if (path === null || levels === undefined || levelOf(path) > levels)
      return {
        ok: false,
        reason: "not configured: each parameter must be path=PATH, with a path of this server",
      };
    scope.push(path);
  }
  const health = caughtUp(node, scope);
  const isAbsent = (path: VPath): boolean =>
    typeof directoryFor(node.config, path) !== "string" && treeHealthOf(pathStateAt(node, path)) === null;
  return health.ok && scope.some(isAbsent)
    ? { ok: false, reason: "missing files: this server has no version of a requested path" }
    : health;
}

/** Reports whether the server has obtained its peers' data since it started, and still has it. `scope` limits the paths. */
export function caughtUp(node: NodeState, scope: readonly VPath[] | null = null): Health {
  const ready = readiness(node);
  if (!ready.ok) return ready;
  const matters = (path: string): boolean =>
    scope?.some((each) => `${path}/`.startsWith(`${each}/`) || each.startsWith(`${path}/`)) ?? true;
  if (unavailableDirectories(node).some(matters))
    return { ok: false, reason: "missing files: a base directory or its volume has gone" };
  const lacking = pathsServedElsewhere(node)
    .filter(matters)
    .map((path) => ({ path, cause: "its files are missing" }));
  const unverified = unverifiedPaths(node).filter(matters);
  const rejected = [
    ...lacking,
    ...unverified.map((path) => unverifiedRowOf(node, path)),
    ...rejectedPathsOf(node).filter(({ path }) => matters(path)),
  ];
  const details = rejected.length === 0 ? {} : { rejected };
  const { isDone, awaited } = node.antiEntropy.catchUp;
  if (isDone || (scope !== null && awaited !== null && ![...awaited].some(matters))) {
    const reason = "missing files: other servers have paths that this server has lost";
    if (lacking.length > 0) return { ok: false, reason, ...details };
    if (unverified.some((path) => mayBeVerifiedElsewhere(node, path)))
      return { ok: false, reason: VERIFIED_ELSEWHERE, ...details };
    const obstacle = joinObstacleOf(node, scope && matters);
    if (obstacle !== null) return { ok: false, reason: STARTING_SERVICES + obstacle, ...details };
    return { ok: true, reason: unverified.length === 0 ? ready.reason : VERIFIED_NOWHERE, ...details };
  }
  return {
    ok: false,
    reason: `catching up: ${catchUpObstacleOf(node) ?? "comparing with the other servers"}`,
    ...details,
  };
}

function unverifiedRowOf(node: NodeState, path: VPath): RejectedPath {
  const isReplaced = pathStateAt(node, path).kind === "replaced";
  return {
    path,
    cause: isReplaced ? "its files are damaged, or those of another version" : "its files are being verified",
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
export function formatHealthSummary(node: NodeState): string {
  const { downloads, problems } = node;
  const { phase } = node.runtime;
  if (phase !== "running") return REASONS[phase].replace(/^the server is /, "");
  const downloadsText = downloads.running.size === 0 ? "" : `, downloading ${downloads.running.size}`;
  const problemsText = problems.list.size === 0 ? "" : `; problems: ${problems.list.size}, see /status/`;
  const paths = countStoredPaths(node);
  return `${paths} ${paths === 1 ? "path" : "paths"}${downloadsText}${problemsText}`;
}
