/** Reads the current, retained and rejected versions from servers, and passes them to the history and hook checkers. */
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { historiesOf } from "../../invariants/model/history.ts";
import { problemsAt } from "../../invariants/white-box/checker.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { CheckedServer } from "../../invariants/black-box/storage/published-trees.ts";
import { Violation } from "../../invariants/violation.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import { hasAction } from "../../scenarios/script/script.ts";

/** Returns true if a complete download on this host is waiting for its check hook or for canary servers. */
export function hasHeldDownload(host: Host): boolean {
  const state: Partial<NodeState> | null = host.inspect();
  return [...(state?.downloads?.running.values() ?? [])].some(({ phase }) => phase.kind === "held");
}

/** Records a process exit that may have interrupted a change to the retained versions. */
export function recordHistoryAtExit(cluster: SimulatedCluster, host: Host): void {
  // Skip a process that has not finished recovery, because it does not know its history yet.
  if (!cluster.nodes.has(host.name) || host.station.state === "closed") return;
  const isClear = host.requests().size === 0 && cluster.checkedServers.get(host.name)?.isChanged === false;
  if (!isClear) cluster.oracle.histories.recordInterruption(host.name);
}

/**
 * Checks the retained versions of quiescent servers, and that each version rejected by a hook is reported as a problem.
 */
export function checkVersionHistories(
  cluster: SimulatedCluster,
  checkedServers: readonly CheckedServer[],
): void {
  const { oracle, script, world } = cluster;
  // A server that runs out of disk space deletes retained versions.
  const limitsDiskSpace = hasAction(script, "space");
  for (const server of checkedServers) {
    const host = world.host(server.host);
    if (host === undefined || host.state() !== "running") continue;
    const retains = (cluster.nodes.get(host.name)?.settings?.everywhere.keepVersions ?? 0) > 0;
    if (retains && !limitsDiskSpace && !server.isChanged && server.clean === null)
      oracle.histories.checkQuiescent(server, historiesOf(cluster, host));
    const isReported = (path: string): boolean => problemsAt(host).includes(`hooks of ${path}`);
    const unreported = oracle.hooks.rejectedPaths(server).find((path) => !isReported(path));
    if (unreported !== undefined)
      throw new Violation(
        "refusal_untold",
        `${server.host} rejected a version of ${unreported}, but reports no problem`,
      );
  }
}
