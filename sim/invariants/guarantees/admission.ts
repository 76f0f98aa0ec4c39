/**
 * A server that starts without data first passes `/caught-up` only when each first `after` has ended and no listed service has
 * failed. Once it has passed, neither of them takes it out of the load balancer again, unless it restarts or gains peers without data.
 */
import type { OpId } from "../../../kernel/core/model/ids.ts";
import { serves } from "../../model/configuration.ts";
import type { Replica } from "../../model/model.ts";
import { mustRunHook } from "../../model/rollouts.ts";
import { readStatusPage } from "../../runner/observation/inspect-server.ts";
import { hasHook } from "../../scenarios/script/hook-rules.ts";
import { unitActionsOf } from "../../scenarios/script/unit-rules.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { type CheckedRun, type Invariant, perProcess } from "../invariant.ts";
import { locationKey } from "../tables.ts";
import { Violation } from "../violation.ts";

export function admission({ model }: CheckedRun): Invariant {
  /** The servers that have passed, and those with a foreign or partial disk, which may or may not count as new. */
  const standing = new Map<string, "passed" | "unknown">();
  /** The paths whose hook has ended without a result, or as the hook of a repair. */
  const overtaken = new Set<string>();
  const lastProbeOf = perProcess(() => ({ ok: false }));
  const showsOf = perProcess(() => new Map<OpId, string>());
  /** The units that systemd has last shown to the process in another state than `failed`. */
  const seenAliveBy = perProcess(() => new Set<string>());

  function findObstacle(server: Host): string | undefined {
    const [host, config] = [server.name, model.config(server.name)];
    for (const [path, { tree, version, results, download }] of model.host(host).replicas)
      if (
        tree.kind === "image" &&
        version !== null &&
        download?.image !== tree.image && // The hook is due once the commit has ended.
        results.after.size === 0 &&
        !overtaken.has(locationKey(host, path)) &&
        serves(config, path) &&
        mustRunHook(model, host, path, tree.image, "after")
      )
        return `its first after hook for ${path} has not ended`;
    // Only a base directory lists services.
    const isListed = model.configsSince(host, 0).every(({ hooks, isServing }) => hooks != null && isServing);
    const rules = isListed && config.hooks?.units;
    const failed = (rules ? unitActionsOf(rules) : []).find(
      ({ unit }) => model.unit(host, unit).state === "failed" && !seenAliveBy(server).has(unit),
    );
    return failed && `${failed.unit} has failed`;
  }

  function hasData(host: string, counts: (replica: Replica) => boolean = () => true): boolean {
    const config = model.config(host);
    return [...model.host(host).replicas].some(
      ([path, replica]) => replica.version !== null && serves(config, path) && counts(replica),
    );
  }

  function hasStateFiles(host: string): boolean {
    return [...model.host(host).replicas].some(([path]) => model.env.records(host, path).committed !== null);
  }

  function forgetIfEmpty(host: string): void {
    if (hasData(host) !== hasStateFiles(host)) standing.set(host, "unknown");
    else if (!hasData(host)) standing.delete(host);
  }

  function checkProbe(server: Host): void {
    const host = server.name;
    const health = readStatusPage(server, "/caught-up") as { ok: boolean; reason: string } | null;
    const last = lastProbeOf(server);
    if (last.ok && health?.reason.startsWith("catching up") === true) {
      if (!hasData(host, hasEndedFirstCommit)) standing.delete(host);
      else if (!hasStateFiles(host)) standing.set(host, "unknown");
    }
    last.ok = health?.ok === true;
    if (standing.get(host) === "passed" && health?.reason.startsWith("starting services") === true)
      throw new Violation(
        "admitted_early",
        `${host} has passed /caught-up, and now reports ${health.reason}`,
      );
    if (health?.ok !== true) return;
    const obstacle = standing.has(host) ? undefined : findObstacle(server);
    if (obstacle !== undefined)
      throw new Violation("admitted_early", `${host} passes /caught-up, although ${obstacle}`);
    standing.set(host, "passed");
  }

  return {
    onFact(fact) {
      if (fact.kind === "after_overtaken" || fact.kind === "repair_hook_ended")
        overtaken.add(locationKey(fact.host, fact.path));
      if (fact.kind === "disk_replaced") standing.set(fact.host, "unknown");
      if (fact.kind === "started" && model.servers.has(fact.host)) forgetIfEmpty(fact.host);
    },
    onLog({ name }, { mark }) {
      // Recovery may complete the removal of the last path.
      if (mark === "recovered") forgetIfEmpty(name);
    },
    onStep(host, { event, effects }) {
      if (!hasHook(model.servers.get(host.name)?.hooks, "after")) return;
      // A server that cannot read its record of the join must wait again.
      const value = event.kind === "disk_done" && event.result.ok ? event.result.value : {};
      if ("hasUnreadServices" in value && standing.has(host.name)) standing.set(host.name, "unknown");
      for (const effect of effects)
        if (effect.kind === "systemctl" && effect.command === "show")
          showsOf(host).set(effect.op, effect.unit);
      const unit = event.kind === "systemctl_done" ? showsOf(host).get(event.op) : undefined;
      if (event.kind === "systemctl_done" && unit !== undefined) {
        showsOf(host).delete(event.op);
        seenAliveBy(host)[event.result.status?.state === "failed" ? "delete" : "add"](unit);
      }
      checkProbe(host);
    },
  };
}

function hasEndedFirstCommit({ version, download, history }: Replica): boolean {
  return download?.image !== version?.image || history.at(-2)?.tree.kind === "image";
}
