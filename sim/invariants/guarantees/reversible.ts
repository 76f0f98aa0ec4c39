/**
 * Reversible: `rollback` changes the version unless it completes an earlier rollback, and skips no healthy version
 * that a responding server keeps. A canary whose `after` hook fails returns to the version that it replaced, even without its peers.
 */
import type { HookEvent } from "../../../kernel/core/model/hook-events.ts";
import { type Fact, imageOf, isOlder, isSame, type Signature, type Version } from "../../model/facts.ts";
import { layoutOf, serves, trusts } from "../../model/configuration.ts";
import { statementsOf } from "../../model/records.ts";
import { isSameRelease, servedWith } from "../../model/releases.ts";
import { canariesOf, excuseUnrelayedRollout, failsHook, hasRolloutFailed } from "../../model/rollouts.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { getOrCreate, locationKey } from "../tables.ts";
import { Violation } from "../violation.ts";

export function reversible({ model }: CheckedRun): Invariant {
  const rollbackClients = new Set<string>();
  /** By server, path, image and hook. */
  const hookFailures = new Set<string>();
  /** By server, path and image, when the `after` hook first succeeded. */
  const passedAt = new Map<string, number>();

  /** Returns true if a server must have seen a rollout pass while it served the version. */
  function hasSeenPass(host: string, signature: Signature): boolean {
    const { path, image, steps, signedAt } = signature;
    const { history, results, failed } = model.replica(host, path);
    if (model.host(host).startedAt > signedAt || (failed.get(image) ?? -1) >= signedAt) return false;
    // The image may have gone live under another signature.
    if (model.signaturesOf(path, image).some((each) => each.timestamp < signature.timestamp)) return false;
    if (!history.some(({ at, tree }) => at >= signedAt && imageOf(tree) === image)) return false;
    if (!canariesOf(model, signature).includes(host)) return true;
    const later = (model.signatures.get(path) ?? []).filter(
      (each) => each.timestamp > signature.timestamp + 1,
    );
    const replacedAt = Math.min(...later.map((each) => each.signedAt));
    const isLast = steps.at(-1)?.join() === model.config(host).machine;
    return (
      isLast &&
      results.after.has(image) &&
      (passedAt.get(locationKey(host, path, image)) ?? Infinity) < replacedAt
    );
  }

  /** Returns true for each of the documented reasons to skip a version. */
  function maySkip(
    { host: client, path, kept }: Fact<"rollback_planned">,
    version: Version,
    from: Version,
  ): boolean {
    const { image, timestamp } = version;
    const servers = [...model.servers.keys()];
    const holders = kept.flatMap((each) => (isSame(each, version) ? each.holder : []));
    const own = model.signaturesOf(path, version);
    const rollout = own.find(({ steps }) => steps.length > 0);
    /** A copied disk has the hook results of its origin. */
    const hasFailed = (holder: string, hook: HookEvent): boolean =>
      (model.isImpaired(holder, "disk_replaced") ? servers : [holder]).some((host) =>
        servedWith(model, host, path, image).some((each) =>
          hookFailures.has(`${locationKey(host, path, each)} ${hook}`),
        ),
      );
    const isCancelled = servers.some((host) =>
      model.replica(host, path).admitted.some((each) => each.timestamp === timestamp + 1),
    );
    const startedAt = model.uploadStarts.get(client) ?? model.deployments.get(client)?.startedAt ?? 0;
    const authors =
      model.signatures.get(path)?.filter((each) => isSameRelease(model, path, each.image, image)) ?? [];
    const isRevokedOn = (host: string): boolean =>
      model.configsSince(host, startedAt).some((config) => authors.some((each) => !trusts(config, each)));
    return (
      model.excuse(
        "skips_rejected",
        2 * holders.filter((each) => hasFailed(each, "check")).length >= holders.length,
      ) ||
      model.excuse(
        "skips_cancelled",
        isCancelled || (rollout !== undefined && hasRolloutFailed(model, rollout)),
      ) ||
      model.excuse(
        "skips_deleted",
        statementsOf(model, path, "delete").some(({ time }) => timestamp <= time && time < from.timestamp),
      ) ||
      model.excuse("skips_revoked", servers.some(isRevokedOn)) ||
      model.excuse(
        "skips_failed_hook",
        holders.every((each) => hasFailed(each, "after")),
      ) ||
      (rollout !== undefined &&
        (model.excuse("skips_unverified", !holders.some((each) => hasSeenPass(each, rollout))) ||
          excuseUnrelayedRollout(model, rollout)))
    );
  }

  /** Returns true if a version comes from `rollback`, or cancels another one. */
  function isRollback(path: string, version: Version): boolean {
    return (
      model.signaturesOf(path, version).some(({ client }) => rollbackClients.has(client)) ||
      model.signatures.get(path)?.some(({ timestamp }) => timestamp === version.timestamp - 1) === true
    );
  }

  function checkPlan(fact: Fact<"rollback_planned">): void {
    const { host, path, target, kept } = fact;
    const from = fact.from ?? target;
    rollbackClients.add(host);
    if (fact.from?.image === target.image && kept.length > 0 && !isRollback(path, from))
      throw new Violation(
        "version_skipped",
        `${host} rolls ${path} back to ${model.describe(path, from)}, which is already the newest version`,
      );
    if (target.image === from.image) return;
    // The newest image of a release stands for it.
    const releases = kept.filter(
      (each) =>
        !kept.some((other) => other.image === each.image && isOlder(each, other)) &&
        ![from, target].some(({ image }) => image === each.image) &&
        [from, target, ...kept.filter((other) => isOlder(each, other))].every(
          ({ image }) => image === each.image || !isSameRelease(model, path, image, each.image),
        ),
    );
    const skipped = releases.find(
      (each) =>
        target.timestamp < each.timestamp && each.timestamp < from.timestamp && !maySkip(fact, each, from),
    );
    if (skipped !== undefined)
      throw new Violation(
        "version_skipped",
        `${host} rolls ${path} back to ${model.describe(path, target)}, although a server keeps ${model.describe(path, skipped)}`,
      );
  }

  function mustRollBack(host: string, path: string): boolean {
    const { version, results, passed, history, aborts, admitted, switchInterruptedAt } = model.replica(
      host,
      path,
    );
    const config = model.config(host);
    if (version === null || !results.after.has(version.image) || passed.after.has(version.image))
      return false;
    if (!model.signaturesOf(path, version.image).every(({ steps }) => steps.flat().includes(config.machine)))
      return false;
    const [previous, current] = history.slice(-2);
    const fallback = {
      image: previous === undefined ? "" : (imageOf(previous.tree) ?? ""),
      timestamp: version.timestamp + 1,
    };
    const rollback = model.signaturesOf(path, fallback).find(({ isAutomatic }) => isAutomatic);
    if (rollback === undefined || previous === undefined || current === undefined) return false;
    if (!serves(config, path) || admitted.some((each) => isOlder(rollback, each))) return false;
    const isAdmitted =
      trusts(config, rollback) &&
      !failsHook(config, "check", rollback.content) &&
      aborts.get(rollback.image)?.startsWith("check") !== true;
    const isLost =
      model.host(host).damage.size > 0 ||
      model.isImpairedSince(host, previous.at, "disk_error", "index_damaged") ||
      new Set(model.configsSince(host, previous.at).map(layoutOf)).size > 1;
    return !(
      model.excuse("not_admitted", !isAdmitted) ||
      model.excuse("append_only", config.append) ||
      model.excuse("replaced_disk", model.host(host).diskReplacedAt >= previous.at) ||
      model.excuse("canary_crashed_at_switch", switchInterruptedAt >= current.at) ||
      model.excuse("fallback_lost", isLost) ||
      excuseUnrelayedRollout(model, rollback)
    );
  }

  return {
    onFact(fact) {
      if (fact.kind === "rollback_planned") checkPlan(fact);
      if (fact.kind === "recall_planned") rollbackClients.add(fact.host);
      if (fact.kind !== "hook_ended") return;
      const key = locationKey(fact.host, fact.path, fact.image);
      if (fact.result !== "ok") hookFailures.add(`${key} ${fact.hook}`);
      else if (fact.hook === "after") getOrCreate(passedAt, key, model.env.now);
    },
    findPending(healthy) {
      for (const { name } of healthy)
        for (const path of model.signatures.keys())
          if (mustRollBack(name, path))
            return [
              "not_converged",
              `the canary ${name} still serves the version of ${path} that failed on it`,
            ];
      return null;
    },
  };
}
