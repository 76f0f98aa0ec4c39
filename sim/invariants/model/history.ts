/**
 * The reference model of a path's version history, which `/history/PATH/` must match.
 *
 * - A version is marked `after_failed` exactly if the scenario's `after` hook failed for it. The mark stays when the
 *   version is replaced, because a rollback skips such a version.
 * - With auto-clean, the retained versions and live images of a base directory together stay within its maximum.
 * - A restart changes nothing.
 */
import { historyPagePath } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import type { HistoryPage } from "../../../kernel/server/monitoring/status/status.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { directoryKeyOf, baseOf } from "../black-box/upload-ledger.ts";
import { Violation } from "../violation.ts";
import {
  afterHookFails,
  DISK_FAULT_CAUSES,
  type HasFault,
  type InspectedCluster,
  readStatusPage,
  type WhiteBoxChecker,
} from "../white-box/checker.ts";
import { locationKey, deleteHost } from "../tables.ts";

type Histories = ReadonlyMap<string, HistoryPage["versions"]>;

/** Returns the history that a server reports for each path of the scenario. */
export function historiesOf({ clients }: Pick<InspectedCluster, "clients">, host: Host): Histories {
  const paths = new Set(Array.from(clients.values(), ({ upload }) => upload.path as VPath));
  const versionsAt = (path: VPath): HistoryPage["versions"] =>
    (readStatusPage(host, historyPagePath(path)) as HistoryPage | null)?.versions ?? [];
  return new Map(Array.from(paths, (path) => [path, versionsAt(path)]));
}

/** Returns the base directories in which a server retains versions beyond the maximum of auto-clean. */
export function overfullBasesOf(cluster: InspectedCluster, host: Host): readonly string[] {
  const { clean = null, key } = cluster.checkedServers.get(host.name) ?? {};
  if (clean === null || cluster.clients.size <= clean.max) return [];
  const bases = new Map<string, HistoryPage["versions"]>();
  for (const [path, rows] of historiesOf(cluster, host)) {
    const base = baseOf(path);
    if (directoryKeyOf(path) === key) bases.set(base, [...(bases.get(base) ?? []), ...rows]);
  }
  return [...bases].flatMap(([base, rows]) =>
    rows.length > clean.max && rows.some(({ state }) => state === "kept") ? [base] : [],
  );
}

export function createHistoryChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  /** The history that each server reported at its last exit, unless a disk request was about to change it. */
  const historiesAtExit = new Map<string, Histories>();
  /** By server and operation: the running `after` hooks. By server and path: the image for which the last one failed. */
  const runningHooks = new Map<string, { readonly location: string; readonly image: string }>();
  const failedImages = new Map<string, string>();

  /** Omits `after_failed` for the live version, which recovery loads later, and for rolled-back versions. */
  function serialise(rows: HistoryPage["versions"] = []): string {
    return JSON.stringify(
      rows.map((row) => (row.state === "present" || row.taken_back ? { ...row, after_failed: false } : row)),
    );
  }

  function checkRestart(host: Host): void {
    const before = historiesAtExit.get(host.name);
    if (before === undefined) return;
    historiesAtExit.delete(host.name);
    const now = historiesOf(cluster, host);
    for (const [path, rows] of before)
      if (serialise(rows) !== serialise(now.get(path)))
        throw new Violation(
          "wrong_history",
          `${host.name} reports different versions or signatures of ${path} after a restart`,
        );
  }

  function checkReplacedVersion(host: Host, path: string): void {
    const failed = failedImages.get(locationKey(host.name, path));
    if (failed === undefined || has(host.name, ...DISK_FAULT_CAUSES, "reload")) return;
    failedImages.delete(locationKey(host.name, path));
    const row = historiesOf(cluster, host)
      .get(path)
      ?.find(({ image, state }) => image === failed && state === "kept");
    if (row?.after_failed === false)
      throw new Violation(
        "wrong_history",
        `${host.name} retains ${failed.slice(0, 8)} of ${path} as a good version, although its after hook failed`,
      );
  }

  return {
    onStart: ({ name }) => deleteHost(name, runningHooks, failedImages),
    onExit(host) {
      if (host.station.state === "closed") return; // recovery has not finished
      historiesAtExit.delete(host.name);
      // A commit may have finished on disk while its result is still waiting for the server's next tick.
      const state: Partial<NodeState> | null = host.inspect();
      const downloads = [...(state?.downloads?.running.values() ?? [])];
      if (downloads.some(({ phase }) => phase.kind === "committing")) return;
      if (host.requests().size === 0 && !has(host.name, ...DISK_FAULT_CAUSES, "reload"))
        historiesAtExit.set(host.name, historiesOf(cluster, host));
    },
    onTraceEvent(host, { mark, path }) {
      if (mark === "recovered") checkRestart(host);
      if (mark === "download_done") checkReplacedVersion(host, path);
    },
    onStep({ name }, { event, effects }) {
      const ended = event.kind === "hook_done" ? runningHooks.get(`${name} ${event.op}`) : undefined;
      if (event.kind === "hook_done" && ended !== undefined && event.end.kind !== "ok")
        failedImages.set(ended.location, ended.image);
      for (const effect of effects) {
        if (effect.kind === "end_hook") runningHooks.delete(`${name} ${effect.op}`);
        if (effect.kind !== "run_hook" || effect.event !== "after") continue;
        const location = locationKey(name, effect.place.path);
        runningHooks.set(`${name} ${effect.op}`, { location, image: effect.image });
        failedImages.delete(location);
      }
    },
    checkQuiescent(host) {
      if (cluster.script.cluster.hooks?.timeout != null || has(host.name, ...DISK_FAULT_CAUSES)) return null;
      for (const [path, rows] of historiesOf(cluster, host))
        for (const { state, image, after_failed } of rows)
          if (afterHookFails(cluster, path, image) ? state === "present" && !after_failed : after_failed)
            return new Violation("wrong_history", `${host.name} reports the wrong hook result for ${path}`);
      return null;
    },
  };
}
