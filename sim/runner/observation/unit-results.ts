/**
 * Reports the results of an `after` hook that has services, which no single command decides. These are the server's own
 * claims, and `guarantees/running.ts` compares them with systemd. A hook that ends without a new report claims nothing.
 */
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { perProcess } from "../../invariants/invariant.ts";
import type { Fact } from "../../model/facts.ts";
import type { Model } from "../../model/model.ts";
import type { Host } from "../../world/hosts/host-types.ts";

/** Returns a function that must be called after each step of a server. */
export function createUnitResultWatcher(model: Model, record: (fact: Fact) => void): (host: Host) => void {
  const previousOf = perProcess(() => ({
    running: [] as NodeState["hooks"]["running"],
    reports: new WeakSet<object>(),
  }));
  return (server) => {
    const host = server.name;
    if (model.host(host).configs.every(({ config }) => config.hooks?.units === undefined)) return;
    const [previous, { running, reports }] = [previousOf(server), (server.inspect() as NodeState).hooks];
    for (const hook of previous.running) {
      const { job, request, phase } = hook;
      if (running.includes(hook) || job.kind !== "after" || !request?.outcome) continue;
      const ended = { host, path: job.path, image: job.image };
      const report = reports.get(job.path)?.find(({ image }) => image === job.image)?.report;
      if (job.repair !== undefined && phase !== "process")
        record({ kind: "repair_hook_ended", ...ended, result: request.outcome.kind });
      if (job.repair === undefined && report?.after && !previous.reports.has(report))
        record({
          kind: "hook_ended",
          hook: "after",
          ...ended,
          result: report.after === "done" ? "ok" : "failed",
        });
      else if (job.repair === undefined && !hook.isCancelled)
        record({ kind: "after_overtaken", host, path: job.path });
    }
    previous.running = running;
    for (const { report } of [...reports.values()].flat()) previous.reports.add(report);
  };
}
