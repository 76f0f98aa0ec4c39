/**
 * Reports the results of `after` that no command has produced, because a service has failed or the hook has only services.
 * These are the server's own claims, which `guarantees/running.ts` compares with systemd.
 */
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import type { RunningHook } from "../../../kernel/server/state/releases/hooks.ts";
import { perProcess } from "../../invariants/invariant.ts";
import type { Fact } from "../../model/facts.ts";
import type { Model } from "../../model/model.ts";
import type { Host } from "../../world/hosts/host-types.ts";

/** Returns a function that must be called after each step of a server. */
export function createUnitResultWatcher(model: Model, record: (fact: Fact) => void): (host: Host) => void {
  const hooksOf = perProcess(() => ({ running: [] as readonly RunningHook[] }));
  return (server) => {
    const host = server.name;
    if (model.host(host).configs.every(({ config }) => config.hooks?.units === undefined)) return;
    const [before, { running }] = [hooksOf(server), (server.inspect() as NodeState).hooks];
    for (const hook of before.running) {
      const { job, request, phase } = hook;
      if (running.includes(hook) || job.kind !== "after" || phase === "process" || !request?.outcome)
        continue;
      const ended = {
        host,
        path: job.path,
        image: job.image,
        result: request.outcome.kind === "ok" ? "ok" : "failed",
      } as const;
      record(
        job.repair === undefined
          ? { kind: "hook_ended", hook: "after", ...ended }
          : { kind: "repair_hook_ended", ...ended },
      );
    }
    before.running = running;
  };
}
