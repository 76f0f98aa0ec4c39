/**
 * Compare-and-swap: conditional changes of one path take effect one at a time, each on the result of the one before.
 *
 * Every change leaves its own file in the tree, so a version shows which changes it descends from, and no search for an
 * order is needed. An upload without the guarantee counts as unconditional: it may replace any earlier signature.
 */
import {
  type Change,
  type Epoch,
  type Fact,
  type Founding,
  isSame,
  type Signature,
} from "../../model/facts.ts";
import { foundingOf, linkedServers } from "../../model/membership.ts";
import { countChangeFiles } from "../../world/disk/content/change-files.ts";
import { changedEntries, type Content } from "../../world/disk/content/generated-trees.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { getOrCreate, locationKey } from "../tables.ts";
import { Violation } from "../violation.ts";

export function compareAndSwap({ model }: CheckedRun): Invariant {
  /** The clients that have warned their user of a missing majority or of servers without votes. */
  const unguarded = new Set<string>();
  /** By server and path, the cluster to which the server belonged at each admission. */
  const admittedUnder = new Map<string, Founding[]>();

  const voterLists = new Map<string, Epoch>();

  /** Returns the warnings with which these commands have given up the guarantee. */
  function warningsOf(commands: readonly { readonly client: string }[]): readonly string[] {
    return commands.flatMap(({ client }) => [
      ...(unguarded.has(client) ? ["unconditional"] : []),
      ...(model.changes.get(client)?.isGuarded === false ? ["unguarded"] : []),
      ...(model.deployments.get(client)?.warnings ?? []),
    ]);
  }

  function isAdmitted(signature: Signature, servers: readonly string[] = [...model.servers.keys()]): boolean {
    return servers.some((host) =>
      model.replica(host, signature.path).admitted.some((each) => isSame(each, signature)),
    );
  }

  /** Only the first server evaluates the condition. After that, the version spreads like any other. */
  function checkCondition({ host, path, version }: Fact<"recording">): void {
    const { committed, pending } = model.env.records(host, path);
    const present = [committed?.image, pending?.image, model.replica(host, path).download?.image];
    const signatures = model.signaturesOf(path, version);
    const holds = ({ condition }: Signature): boolean => condition === null || present.includes(condition);
    if (
      present.includes(version.image) ||
      signatures.some(holds) ||
      signatures.some((each) => isAdmitted(each))
    )
      return;
    if (
      !model.excuseReported("unconditional_rollback", true, warningsOf(signatures)) &&
      !model.excuse("unsigned_steps_and_votes", model.isImpaired(host, "corrupt_stream"))
    )
      throw new Violation(
        "condition_ignored",
        `${host} admitted ${model.describe(path, version)} at ${path}, although it has ${model.describe(path, pending ?? committed)}`,
      );
  }

  function spansClusters(path: string, servers: readonly string[]): boolean {
    const clusters = new Set(servers.flatMap((host) => admittedUnder.get(locationKey(host, path)) ?? []));
    return [...clusters]
      .filter(({ isDissolved }) => !isDissolved)
      .toSorted((a, b) => a.at - b.at)
      .some(({ isSeparate }, nth) => nth > 0 && isSeparate);
  }

  function wasReset(): boolean {
    return [...voterLists.values()].some(
      ({ isForced, previous }) => isForced && (previous?.members.length ?? 0) > 0,
    );
  }

  /** Returns true if most voters of some list of these servers have lost their databases. */
  function hasLostMostDatabases(servers: readonly string[]): boolean {
    const machines = servers
      .filter((host) => model.isImpaired(host, "disk_replaced"))
      .flatMap((host) => model.configsSince(host, 0).map(({ machine }): string | null => machine));
    return [...voterLists.values()].some(
      ({ members }) =>
        2 * members.filter(({ machine }) => machines.includes(machine)).length > members.length,
    );
  }

  /** Checks the changes that were sent to a group of linked `servers`, of which `hosts` are healthy. */
  function checkPath(path: string, servers: readonly string[], hosts: readonly string[]): void {
    const changes = [...model.changes.values()].filter(
      (each) => each.path === path && each.to.every((name) => servers.includes(name)),
    );
    const made = changes.filter(({ ending, isGuarded }) => ending === "made" && isGuarded);
    const signatures = (model.signatures.get(path) ?? []).filter((each) => isAdmitted(each, servers));
    const isGuarded = ({ client }: Signature): boolean => model.changes.get(client)?.isGuarded === true;
    /** The end of a rollout signs its version again, which must replace nothing that the rollout did not. */
    const isFinal = ({ client, image, timestamp }: Signature): boolean =>
      signatures.some(
        (each) =>
          each.client === client &&
          each.image === image &&
          each.steps.length > 0 &&
          each.timestamp < timestamp,
      );
    const isExcused = (): boolean =>
      model.excuse("unsigned_steps_and_votes", model.isAnyImpaired("byzantine", "corrupt_stream")) ||
      model.excuse(
        "voters_lost",
        hasLostMostDatabases(servers) || (spansClusters(path, servers) && wasReset()),
      ) ||
      model.excuse("separate_clusters", spansClusters(path, servers));
    /** Returns a change that the tree lost, unless the tree descends from an unconditional upload that may replace it. */
    function findMissing(acknowledged: readonly Change[], tree: Content): Change | undefined {
      const bases = signatures.filter(
        (each) => !isGuarded(each) && !isFinal(each) && changedEntries(each.content, tree).size === 0,
      );
      const unconditional = bases.filter(({ client }) => !model.changes.has(client));
      if (findMissingAbove(unconditional, acknowledged, tree) === undefined) return undefined;
      const missing = findMissingAbove(bases, acknowledged, tree);
      return model.excuseReported("unguarded_change_erases", missing === undefined, warningsOf(bases)) ||
        isExcused()
        ? undefined
        : missing;
    }
    function findMissingAbove(
      bases: readonly Signature[],
      acknowledged: readonly Change[],
      tree: Content,
    ): Change | undefined {
      const required = acknowledged.filter(({ timestamp }) =>
        bases.every((base) => base.timestamp < timestamp),
      );
      return required.find(({ number }) => {
        const exclusive = required.filter((each) => each.number === number && each.isExclusive);
        return countChangeFiles(tree, number) < Math.max(1, exclusive.length);
      });
    }
    for (const host of hosts) {
      const { version } = model.replica(host, path);
      const [live] = version === null ? [] : model.signaturesOf(path, version);
      if (live === undefined) continue;
      // A server that is still before a change has not lost it. Whether it must catch up is a matter of convergence.
      const isPast = ({ client }: Change): boolean =>
        signatures.every((each) => each.client !== client || each.timestamp <= live.timestamp);
      const lost = findMissing(
        made.filter((each) => isPast(each) && each.timestamp > 0),
        live.content,
      );
      if (lost !== undefined)
        throw new Violation(
          "change_lost",
          `the change of ${lost.client} succeeded, but is missing from ${path} on ${host}`,
          host,
        );
      for (const { client, number } of changes) {
        const equal = changes.filter((each) => each.number === number);
        const allowed = equal.filter(({ ending }) => ending !== "refused").length;
        const count = countChangeFiles(live.content, number);
        // The voters do not know the base of an unguarded change, which may therefore contain a refused one.
        const carriers = (): readonly Signature[] =>
          signatures.filter(
            (each) => !isGuarded(each) && count <= allowed + countChangeFiles(each.content, number),
          );
        if (
          count <= allowed ||
          model.excuseReported("unguarded_change_carries", true, warningsOf(carriers())) ||
          model.excuseReported("unguarded_change_fails", true, warningsOf(equal)) ||
          isExcused()
        )
          continue;
        const what = allowed === 0 ? "was refused, but is in" : `was applied ${count} times to`;
        throw new Violation(
          "refusal_took_effect",
          `the change of ${client} ${what} ${path} on ${host}`,
          host,
        );
      }
    }
    for (const { client, content, signedAt } of signatures.filter(isGuarded)) {
      const skipped = findMissing(
        made.filter(({ endedAt }) => endedAt < signedAt),
        content,
      );
      if (skipped !== undefined)
        throw new Violation(
          "order_broken",
          `${client} signed ${path} after the change of ${skipped.client} had succeeded, and a server accepted that version without it`,
        );
    }
  }

  return {
    onFact(fact) {
      if (fact.kind === "votes_stored" && fact.state.epoch !== null)
        voterLists.set(fact.state.epoch.id, fact.state.epoch);
      if (fact.kind !== "recording") return;
      checkCondition(fact);
      const founding = foundingOf(model, fact.host);
      if (founding !== undefined)
        getOrCreate(admittedUnder, locationKey(fact.host, fact.path), () => []).push(founding);
    },
    onReport({ name }, report) {
      if (report.type === "unguarded" && report.isUnconditional) unguarded.add(name);
    },
    onConverged(healthy) {
      if (model.changes.size === 0) return;
      const unchecked = new Set(healthy.map(({ name }) => name));
      for (const first of unchecked) {
        const servers = [...linkedServers(model, [first], 0)];
        const hosts = servers.filter((name) => unchecked.delete(name));
        for (const path of new Set([...model.changes.values()].map((each) => each.path)))
          checkPath(path, servers, hosts);
      }
    },
  };
}
