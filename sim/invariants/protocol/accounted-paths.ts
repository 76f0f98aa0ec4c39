/**
 * Once the faults have ended, a server's disk, database and catalog agree on every path, and so do servers that list each
 * other, or one of them reports a problem that explains the difference. A fault can prevent a repair, but not its report,
 * so the exemptions of the other invariants do not apply.
 */
import type { Symptom } from "../../../kernel/boundary/status/problem-codes/definition.ts";
import { explainsAt } from "../../../kernel/boundary/status/problem-symptoms.ts";
import { nameOf, type VPath } from "../../../kernel/core/model/ids.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { baseOf, directoryKeyOf, serves } from "../../model/configuration.ts";
import { imageOf, isOlder } from "../../model/facts.ts";
import { listEachOther } from "../../model/membership.ts";
import { isSelectedForCleanup } from "../../model/retention.ts";
import { problemsOf, runningStateOf } from "../../runner/observation/inspect-server.ts";
import type { InvariantFactory, Pending } from "../invariant.ts";
import { keeps, type Offer, verdictOn } from "../../model/verdict.ts";
import type { Host } from "../../world/hosts/host-types.ts";

export const accountedPaths: InvariantFactory = ({ model }) => {
  /** A server without records cannot tell a tree of the cluster from an operator's directory. */
  function knowsPath({ records }: NodeState, path: string): boolean {
    const entries = records.directories.get(directoryKeyOf(path))?.log.paths.get(path as VPath) ?? [];
    return entries.some((entry) =>
      entry.records.some(({ statement }) => ["version", "delete"].includes(statement.kind)),
    );
  }

  function findDifference(
    server: Host,
    state: NodeState,
    path: string,
    healthy: readonly string[],
  ): readonly [Symptom, description: string] | null {
    const host = server.name;
    const { tree } = model.replica(host, path);
    const recorded = model.env.records(host, path).committed?.image ?? null;
    const listed =
      state.catalog.bases.get(baseOf(path) as VPath)?.entries.get(nameOf(path as VPath))?.committed?.image ??
      null;
    // The scrub's invariant covers files that a fault has modified or deleted.
    if (tree.kind !== "image" || tree.isDamaged) return null;
    // A peer's version replaces a tree without a record, so the problem of that download explains the tree.
    const isUnrecorded = recorded === null && listed === null;
    if (isUnrecorded && (!knowsPath(state, path) || reports(server, "blocked_download", path))) return null;
    const [onDisk, inDatabase, inCatalog] = [tree.image, recorded, listed].map((each) =>
      model.describe(path, each),
    );
    if (tree.image !== recorded || recorded !== listed)
      return [
        "record_mismatch",
        `${onDisk} on its disk, ${inDatabase} in its database and ${inCatalog} in its catalog`,
      ];
    if (!model.config(host).append) return null;
    const rival = healthy.find((peer) => {
      // A peer does not list a version that it is about to remove, so only that peer can see and report the conflict.
      if (isSelectedForCleanup(model, peer, path)) return false;
      const image = imageOf(model.replica(peer, path).tree);
      const isRecorded = image === model.env.records(peer, path).committed?.image;
      return (
        image !== listed && isRecorded && serves(model.config(peer), path) && listEachOther(model, host, peer)
      );
    });
    return rival === undefined ? null : ["dispute", `${onDisk}, while ${rival} has another version`];
  }

  /** Returns true if the peer has a later version, which the server's own settings do not leave out. */
  function isBehind(host: string, offer: Offer, healthy: ReadonlySet<string>): boolean {
    const { peer, path, version } = offer;
    const own = model.env.records(host, path).committed;
    if (!isOlder(own, version) || own?.image === version.image || !listEachOther(model, host, peer))
      return false;
    // The peer's keep list may override an expiry, and its auto-clean stops listing a path before it removes it.
    if (model.config(peer).clean !== null && !keeps(model, peer, path, version)) return false;
    return verdictOn(model, host, offer, healthy).kind !== "unwanted";
  }

  function findSilentLag(healthy: readonly Host[], path: string): Pending | null {
    const names = new Set(healthy.map(({ name }) => name));
    const silent = healthy.flatMap((host) => {
      const isServing = runningStateOf(host) !== null && serves(model.config(host.name), path);
      return isServing && !reports(host, "difference", path) ? host.name : [];
    });
    if (new Set(silent.map((host) => imageOf(model.replica(host, path).tree))).size < 2) return null;
    for (const peer of silent) {
      const { version } = model.replica(peer, path);
      const host =
        version === null ? undefined : silent.find((each) => isBehind(each, { peer, path, version }, names));
      if (host !== undefined)
        return [
          "silent_divergence",
          `at ${path}, ${peer} has ${model.describe(path, version)} and ${host} does not, but no problem explains that`,
        ];
    }
    return null;
  }

  return {
    findDelayed(healthy) {
      let pending: Pending | null = null;
      for (const path of model.signatures.keys()) pending ??= findSilentLag(healthy, path);
      return pending;
    },
    findPending(healthy) {
      const names = healthy.map(({ name }) => name);
      for (const host of healthy)
        for (const path of model.signatures.keys()) {
          const state = runningStateOf(host);
          if (state === null || !serves(model.config(host.name), path)) continue;
          const [symptom, difference] = findDifference(host, state, path, names) ?? [];
          if (symptom !== undefined && !reports(host, symptom, path))
            return [
              "silent_divergence",
              `at ${path}, ${host.name} has ${difference}, but no problem explains that`,
            ];
        }
      return null;
    },
  };
};

function reports(host: Host, symptom: Symptom, path: string): boolean {
  return problemsOf(host).some((problem) => explainsAt(problem, symptom, path as VPath));
}
