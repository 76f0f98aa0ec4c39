/** Reads the current, retained and rejected versions from servers, and passes them to the history and hook checkers. */
import type { VPath } from "../../kernel/ids.ts";
import type { NodeState } from "../../kernel/node.ts";
import { historyPagePath } from "../../kernel/page.ts";
import type { HistoryPage } from "../../kernel/status.ts";
import { entryAt, pageAt } from "../watch/watcher.ts";
import type { KeptRow } from "../oracle/history.ts";
import { type Oracle, type Site, Violation } from "../oracle/oracle.ts";
import { deedOf, type Script } from "../script/script.ts";
import type { Host } from "../world/host-types.ts";
import type { World } from "../world/world.ts";
import type { ClientSpec, NodeSpec } from "./participants.ts";

type Cluster = {
  readonly script: Script;
  readonly world: World;
  readonly oracle: Oracle;
  readonly nodes: ReadonlyMap<string, NodeSpec>;
  readonly clients: ReadonlyMap<string, ClientSpec>;
  readonly checkedServers: ReadonlyMap<string, Site>;
};

/** Returns the committed image at a path, or null if there is none. */
export function imageAt({ world }: Pick<Cluster, "world">, host: string, path: string): string | null {
  return entryAt(world.host(host)?.inspect() ?? null, path).committed;
}

/** Returns true if a complete download on this host is waiting for its check hook or for canary servers. */
export function isHeldAt(host: Host): boolean {
  const state: Partial<NodeState> | null = host.inspect();
  return [...(state?.downloads?.running.values() ?? [])].some(({ phase }) => phase.kind === "held");
}

/** Records the retained versions when a process exits, so that the next process can be compared with them. */
export function historyEnds(cluster: Cluster, host: Host): void {
  // Skip a process that has not finished recovery, because it does not know its history yet.
  if (!cluster.nodes.has(host.name) || host.station.state === "closed") return;
  const isClear = host.requests().size === 0 && cluster.checkedServers.get(host.name)?.isChanged === false;
  cluster.oracle.histories.recordExit(host.name, isClear ? keptBy(cluster, host) : null);
}

export function historyBegins(cluster: Cluster, host: Host): void {
  // A server that was reconfigured while it was down correctly omits the versions of paths that it no longer serves.
  if (cluster.checkedServers.get(host.name)?.isChanged === true) return;
  cluster.oracle.histories.recovered(host.name, keptBy(cluster, host));
}

/**
 * Checks the retained versions of quiescent servers, and that each version rejected by a hook is reported as a problem.
 */
export function judgeHistories(cluster: Cluster, sites: readonly Site[]): void {
  const { oracle, script, world } = cluster;
  // A server that runs out of disk space deletes retained versions.
  const isShort = script.lines.some(({ verb }) => deedOf(verb).kind === "space");
  for (const site of sites) {
    const host = world.host(site.host);
    if (host === undefined || host.state() !== "running") continue;
    if (!isShort && !site.isChanged && site.clean === null && keepsVersions(cluster, site.host))
      oracle.histories.checkQuiescent(site, keptBy(cluster, host));
    const { problems } = pageAt(host, "/status/") as { readonly problems: readonly { about: string }[] };
    const isTold = (path: string): boolean => problems.some(({ about }) => about === `hooks of ${path}`);
    const untold = oracle.hooks.rejectedPaths(site).find((path) => !isTold(path));
    if (untold !== undefined)
      throw new Violation(
        "refusal_untold",
        `${site.host} rejected a version of ${untold}, but reports no problem`,
      );
  }
}

function keepsVersions({ nodes }: Cluster, host: string): boolean {
  return (nodes.get(host)?.settings?.everywhere.keepVersions ?? 0) > 0;
}

function keptBy(cluster: Cluster, host: Host): readonly KeptRow[] {
  if (!keepsVersions(cluster, host.name)) return [];
  const paths = new Set([...cluster.clients.values()].map(({ upload }) => upload.path));
  return [...paths].flatMap((path) => {
    const page = pageAt(host, historyPagePath(path as VPath)) as HistoryPage | null;
    return (page?.versions ?? []).flatMap(({ image, state, taken_back }) =>
      state === "kept" ? [{ path, image, isRolledBack: taken_back }] : [],
    );
  });
}
