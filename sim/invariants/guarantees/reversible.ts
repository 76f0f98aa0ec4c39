/**
 * Reversible: `rollback` changes the version unless it completes an earlier rollback, and skips no healthy version
 * that a responding server keeps. A canary whose `after` hook fails returns to the version that it replaced, even without its peers.
 */
import { type Fact, imageOf, isOlder, type Version } from "../../model/facts.ts";
import { serves, trusts } from "../../model/configuration.ts";
import { isSameRelease } from "../../model/releases.ts";
import { failsHook, relaysRollouts } from "../../model/rollouts.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

export function reversible({ model }: CheckedRun): Invariant {
  const rollbackClients = new Set<string>();

  /** Returns true if none of the documented reasons to skip a version can apply. */
  function isHealthy(path: string, { image, timestamp }: Version): boolean {
    const signatures = model.signaturesOf(path, image);
    const isCancelled = model.signatures.get(path)?.some((each) => each.timestamp === timestamp + 1) === true;
    if (isCancelled || signatures.some((each) => each.steps.length > 0 || each.timestamp > timestamp))
      return false;
    return [...model.servers.keys()].every((host) => {
      const isTrusted = model
        .configsSince(host, 0)
        .every((config) => signatures.every((each) => trusts(config, each)));
      return isTrusted && !model.replica(host, path).failed.has(image);
    });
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
    const releases = kept.filter((each) =>
      [from, target, ...kept.filter((other) => isOlder(each, other))].every(
        ({ image }) => image === each.image || !isSameRelease(model, path, image, each.image),
      ),
    );
    const skipped = releases.find(
      (each) => target.timestamp < each.timestamp && each.timestamp < from.timestamp && isHealthy(path, each),
    );
    if (skipped !== undefined)
      throw new Violation(
        "version_skipped",
        `${host} rolls ${path} back to ${model.describe(path, target)}, although a server keeps ${model.describe(path, skipped)}`,
      );
  }

  function mustRollBack(host: string, path: string): boolean {
    const [{ version, results, passed, history, aborts }, config] = [
      model.replica(host, path),
      model.config(host),
    ];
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
    if (rollback === undefined || !trusts(config, rollback) || failsHook(config, "check", rollback.content))
      return false;
    const isCopyIntact =
      model.host(host).damage.size === 0 &&
      model.host(host).impairments.size === 0 &&
      model.host(host).startedAt < (current?.at ?? 0);
    const isLatest = !model.replica(host, path).admitted.some((each) => isOlder(rollback, each));
    const isServed = model.configsSince(host, 0).every((each) => serves(each, path) && !each.append);
    return (
      isCopyIntact &&
      isLatest &&
      isServed &&
      aborts.get(rollback.image)?.startsWith("check") !== true &&
      relaysRollouts(model)
    );
  }

  return {
    onFact(fact) {
      if (fact.kind === "rollback_planned") checkPlan(fact);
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
