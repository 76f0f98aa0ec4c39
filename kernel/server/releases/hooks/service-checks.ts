/**
 * Starts the crashed services of a live version that is deployed again, and withholds its receipts until then. No hook is due,
 * but the deployment must not succeed while a listed service is down. A service that runs, or was stopped, is left alone.
 *
 * Nothing is persisted, and a failure does not count against the version: the client's receipt and `service_down` report it.
 */
import { DEFAULT_SETTLE_MS } from "../../../boundary/config.ts";
import { EMPTY_HOOK_REPORT } from "../../../core/model/hook-report.ts";
import type { VPath } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { hookReportOf, hookSettingsAt } from "../../state/releases/hooks.ts";
import { requestUnitAction } from "../services/scheduler.ts";
import { storeHookReport } from "./persistent-state.ts";
import { announceHookResults } from "./report-results.ts";
import { expectedVersionAt, pathStateAt } from "../../state/path-state.ts";

export function beginServiceCheck(node: NodeState, path: VPath): void {
  const { hooks } = node;
  const { units, timeoutMs = 0, settleMs = DEFAULT_SETTLE_MS } = hookSettingsAt(node, path).after ?? {};
  if (units === undefined || hooks.serviceChecks.has(path) || hasOwnResult(node, path)) return;
  const fields = { timeoutMs, settleMs, isRollback: false, isOnlyIfCrashed: true } as const;
  hooks.serviceChecks.set(
    path,
    units.map((unit) => requestUnitAction(node, { ...unit, ...fields })),
  );
}

/** Returns true if the receipt has to report a pending or failed run of the hook instead. */
function hasOwnResult(node: NodeState, path: VPath): boolean {
  const { owed = [], failed, stale } = node.hooks.persisted.get(path) ?? {};
  const committed = expectedVersionAt(node, path);
  return [...owed, failed, stale].some((each) => each && each.image === committed?.image);
}

export function finishServiceChecks(node: NodeState): void {
  for (const [path, requests] of node.hooks.serviceChecks) {
    const committed = expectedVersionAt(node, path);
    const { activity } = pathStateAt(node, path);
    if (activity === "committing" || requests.some(({ outcome }) => outcome === null)) continue;
    node.hooks.serviceChecks.delete(path);
    if (committed === null) continue;
    const failure = requests.find(({ outcome }) => outcome?.kind !== "ok")?.outcome;
    const report = hookReportOf(node, path, committed.image);
    if (!hasOwnResult(node, path) && (failure || report?.after === "failed")) {
      const { how = "", output = "" } = failure ?? {};
      const after = failure ? "failed" : "done";
      storeHookReport(node, path, committed, { ...(report ?? EMPTY_HOOK_REPORT), after, how, output });
    }
    announceHookResults(node, path, committed.image);
  }
}

/** Called when the tree at a path is replaced or is no longer served. */
export function cancelServiceCheck({ hooks }: NodeState, path: VPath): void {
  for (const request of hooks.serviceChecks.get(path) ?? []) request.isCancelled = true;
  hooks.serviceChecks.delete(path);
}
