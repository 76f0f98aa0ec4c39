/**
 * Running: a deployment succeeds only if each listed service has stayed up with its version for the settling time. After the
 * faults, a service that no operator has stopped runs the live version, or its server reports a problem. If the live versions are
 * healthy and polkit permits it, a deployment or a rollback succeeds and leaves the service up, so a problem is no excuse.
 *
 * A build that crashes only after the settling time is outside the guarantee.
 */
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { explains, explainsAt } from "../../../kernel/boundary/status/problem-symptoms.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { serves } from "../../model/configuration.ts";
import { type Fact, imageOf } from "../../model/facts.ts";
import { isSameRelease } from "../../model/releases.ts";
import { configsFor, serversWithId } from "../../model/rollouts.ts";
import { crashesUnits, hasLoaded, hasMissedDeletedTree } from "../../model/services.ts";
import type { Load } from "../../model/unit-record.ts";
import { problemsOf } from "../../runner/observation/inspect-server.ts";
import type { ClientSpec } from "../../runner/protocols/protocol-interface.ts";
import { unitActionsOf, unitNameOf, type UnitRules } from "../../scenarios/script/unit-rules.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { CheckedRun, Invariant, Pending } from "../invariant.ts";
import { locationKey } from "../tables.ts";
import { Violation } from "../violation.ts";

/** The server measures the settling time in whole milliseconds, on a clock that may drift. */
const SETTLED_SHARE = 0.99;

export function running({ model }: CheckedRun): Invariant {
  /** By server and path, when the live release went live. */
  const switchedAt = new Map<string, number>();
  /** By server, the last time at which a unit had a reason to fail: a broken live version, or a command that timed out. */
  const troubledAt = new Map<string, number>();
  /** By server, path and image, whether the `after` command has succeeded, until the server reports a result. */
  const commandResults = new Map<string, boolean>();
  /** The servers on which the last change of any tree was a deployment. */
  const deployed = new Map<string, { readonly path: string; readonly image: string }>();

  /** Returns the units, if the server has listed them ever since the image was signed. */
  function unitsFor(host: string, path: string, image: string): UnitRules | undefined {
    const configs = configsFor(model, host, path, image);
    return configs.every(({ hooks }) => hooks?.units !== undefined) ? configs[0]?.hooks?.units : undefined;
  }

  function staysUp({ readyAt, crashMicros, process }: Load, { settle }: UnitRules): boolean {
    if (readyAt === null) return false;
    const upMicros = process.endedAt === null ? (crashMicros ?? Infinity) : process.endedAt - readyAt;
    return upMicros >= settle * SETTLED_SHARE;
  }

  function checkSuccess(
    host: string,
    path: string,
    image: string,
    since: number,
    claim: string,
    isExcused = (): boolean => false,
  ): void {
    const rules = unitsFor(host, path, image);
    if (rules === undefined) return;
    for (const { unit } of unitActionsOf(rules)) {
      // A version that returns may find the unit still running it.
      const loads = model
        .unit(host, unit)
        .loads.filter(({ at }, nth, all) => at >= since || nth === all.length - 1);
      const settled = loads.filter((load) => staysUp(load, rules));
      if (
        !settled.some((load) => hasLoaded(model, load, path, image)) &&
        !model.excuse(
          "deleted_before_load",
          settled.some((load) => hasMissedDeletedTree(model, host, load, path, image)),
        ) &&
        !isExcused()
      )
        throw new Violation(
          "service_unverified",
          `${claim}, but ${unit} of ${host} has not stayed up with ${model.describe(path, image)}`,
          host,
        );
    }
  }

  /** Returns true if nothing since this time has kept the server from starting or reloading its units. */
  function hasNoObstacle(host: string, rules: UnitRules, since: number): boolean {
    // A start that outlasts `hook-timeout` has to fail.
    const timeouts = model.configsSince(host, since).map(({ hooks }) => hooks?.timeout ?? Infinity);
    return (
      timeouts.every((timeout) => timeout > rules.startTakes) &&
      rules.hasOldRule !== true &&
      !crashesUnits(model, host, rules) &&
      (troubledAt.get(host) ?? -1) <= since &&
      unitActionsOf(rules).every(({ unit }) => {
        const { isStopped, stoppedUntil } = model.unit(host, unit);
        return (
          !isStopped &&
          (stoppedUntil <= since ||
            (rules.isDisabled !== true && stoppedUntil === model.host(host).startedAt))
        );
      })
    );
  }

  function onAfterEnded({ host, path, image, result }: Fact<"hook_ended">): void {
    const [rules, since] = [unitsFor(host, path, image), switchedAt.get(locationKey(host, path)) ?? 0];
    if (rules === undefined) return;
    const { tree } = model.replica(host, path);
    const hasCommand = configsFor(model, host, path, image).some(({ hooks }) => hooks?.after != null);
    const [key, isLive] = [locationKey(host, path, image), imageOf(tree) === image];
    const hasCommandPassed = commandResults.get(key);
    commandResults.delete(key);
    if (result === "ok") {
      if (hasCommand && hasCommandPassed !== true)
        throw new Violation(
          "received_early",
          `${host} reports a success for ${path} without one of its after command`,
        );
      return checkSuccess(host, path, image, isLive ? since : 0, `${host} reports a success`);
    }
    if (hasCommandPassed !== false && isLive && hasNoObstacle(host, rules, since))
      throw new Violation(
        "service_left_down",
        `${host} reports a failed service for ${model.describe(path, image)}, although its live versions are healthy`,
      );
  }

  function onTreeChanged({ host, path, tree, by }: Fact<"tree_changed">): void {
    const [before, image] = [imageOf(model.replica(host, path).tree), imageOf(tree)];
    const rules = model.host(host).configs.find(({ config }) => config.hooks?.units)?.config.hooks?.units;
    if (rules === undefined || before === image || isSameRelease(model, path, before, image)) return;
    if (crashesUnits(model, host, rules)) troubledAt.set(host, model.env.now());
    switchedAt.set(locationKey(host, path), model.env.now());
    const isRepair = model.env.records(host, path).committed?.image === image;
    if (by === "server" && image !== null && !isRepair) deployed.set(host, { path, image });
    else deployed.delete(host);
  }

  function checkReport({ name: client, features }: ClientSpec, report: UploaderReport): void {
    if (report.type !== "received" || report.hooks?.after === "failed") return;
    const [host, ...clones] = serversWithId(model, report.machine);
    if (host === undefined || clones.length > 0) return;
    // Without this protocol extension at each hop, a receipt confirms only the files.
    // A client also connects to the peers of its entry points, and does not report which one has forwarded a receipt.
    const hops = report.forwarded ? [...model.servers.keys()] : [host];
    const offers = [
      features,
      ...hops.flatMap((each) => model.configsSince(each, 0).map((config) => config.features)),
    ];
    const { path, image } = report;
    // A copied or restored disk has the results for the version that it brings, but for no later one.
    const isFromDisk = model
      .replica(host, path)
      .history.some(({ at, tree }) => at <= model.host(host).diskReplacedAt && imageOf(tree) === image);
    const isExcused = (): boolean =>
      model.excuse("compromised_server", model.isImpaired(host, "byzantine")) ||
      model.excuse("replaced_disk", isFromDisk) ||
      model.excuse(
        "hook_results_unsent",
        offers.some((each) => !each.includes("hooks")),
      );
    checkSuccess(host, path, image, 0, `${client} reports a confirmation`, isExcused);
  }

  function findStaleUnit(server: Host): Pending | null {
    const host = server.name;
    const rules = model.config(host).hooks?.units;
    if (rules === undefined) return null;
    const live = [...model.host(host).replicas].flatMap(([path, { tree, version }]) =>
      tree.kind === "image" &&
      version !== null &&
      serves(model.config(host), path) &&
      unitsFor(host, path, tree.image)
        ? [{ path, image: tree.image }]
        : [],
    );
    for (const { unit } of unitActionsOf(rules)) {
      const { isStopped, loads } = model.unit(host, unit);
      const load = loads.at(-1);
      if (isStopped || load === undefined) continue;
      const isUp = load.crashMicros === null && load.readyAt !== null && load.process.endedAt === null;
      const crashesLate = unit !== unitNameOf("oneshot") && (load.crashMicros ?? -1) >= rules.settle;
      const stale = live.find(
        ({ path, image }) => !(isUp || crashesLate) || !hasLoaded(model, load, path, image),
      );
      if (stale === undefined) continue;
      const what = `${unit} of ${host} does not run ${model.describe(stale.path, stale.image)} at ${stale.path}`;
      const last = deployed.get(host);
      const since = switchedAt.get(locationKey(host, last?.path ?? "")) ?? 0;
      if (last && live.some(({ path }) => path === last.path) && hasNoObstacle(host, rules, since))
        return ["service_left_down", `${what}, although all live versions are healthy`];
      // A unit loads every path, so the failed hook of any live path explains its state. Another unit's problem does not.
      const isReported = problemsOf(server).some((problem) =>
        problem.about === `service ${unit}`
          ? explains(problem, "stale_service")
          : live.some(({ path }) => explainsAt(problem, "stale_service", path as VPath)),
      );
      if (!isReported) return ["service_stale", `${what}, and the server reports no problem`];
    }
    return null;
  }

  return {
    onFact(fact) {
      if (fact.kind === "tree_changed") onTreeChanged(fact);
      if (fact.kind === "hook_ended" && fact.hook === "after") onAfterEnded(fact);
      if (fact.kind === "after_exited")
        commandResults.set(locationKey(fact.host, fact.path, fact.image), fact.isOk);
    },
    onStep({ name }, { event }) {
      if (event.kind === "systemctl_done" && event.result.how.startsWith("timed out"))
        troubledAt.set(name, model.env.now());
    },
    onReport: checkReport,
    findPending: (healthy) =>
      healthy.reduce<Pending | null>((found, each) => found ?? findStaleUnit(each), null),
  };
}
