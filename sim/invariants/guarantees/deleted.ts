/**
 * Deleted: a deletion or an expiry that one healthy server has stored removes the path from its peers, and no earlier signature
 * brings the path back. `retained.ts` checks that nothing else is removed.
 */
import { serves } from "../../model/configuration.ts";
import { type Fact, isSame, newestOf, type SignedStatement } from "../../model/facts.ts";
import { listEachOther } from "../../model/membership.ts";
import {
  hasPolicy,
  hasSaved,
  removalsOf,
  trustsRecord,
  statementsOf,
  confirmationOf,
} from "../../model/records.ts";
import { isCleanupActive, wasEverListed } from "../../model/retention.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

export function deleted({ model }: CheckedRun): Invariant {
  const keepsLog = (host: string): boolean =>
    model.configsSince(host, 0).every(({ features }) => features.includes("records")) &&
    !model.isImpaired(host, "disk_error", "index_damaged");

  function checkAdmission({ host, path, version }: Fact<"recording">): void {
    const { saved, admitted } = model.replica(host, path);
    if (admitted.some((each) => isSame(each, version)) || !keepsLog(host)) return;
    if (saved.some(({ kind, time }) => kind === "delete" && time >= version.timestamp))
      throw new Violation(
        "resurrected",
        `${host} has deleted ${path}, and then took ${model.describe(path, version)}, which is older`,
      );
  }

  function checkConfirmation({ host, path, time }: Fact<"deletion_confirmed">): void {
    const { version, tree } = model.replica(host, path);
    const isReliable =
      keepsLog(host) &&
      model.host(host).impairments.size === 0 &&
      model.host(host).startedAt <
        (statementsOf(model, path, "delete").find((each) => each.time >= time)?.signedAt ?? 0);
    if (
      tree.kind === "image" &&
      version !== null &&
      version.timestamp <= time &&
      isReliable &&
      !model.isAnyImpaired("corrupt_message")
    )
      throw new Violation(
        "false_success",
        `the deletion of ${path} was confirmed for ${host}, which still serves it`,
        host,
      );
  }

  /** Returns true if the server has stored the record, or must take it from a peer that has. */
  function mustKnow(host: string, record: SignedStatement, healthy: readonly string[]): boolean {
    if (!keepsLog(host)) return false;
    if (hasSaved(model, host, record)) return true;
    const config = model.config(host);
    const isAllowed = (config.settings?.everywhere.allowDelete ?? !config.append) && !hasPolicy(config);
    return (
      isAllowed &&
      trustsRecord(config, record) &&
      record.time <= model.env.wall(host) &&
      healthy.some(
        (peer) =>
          keepsLog(peer) &&
          hasSaved(model, peer, record) &&
          serves(model.config(peer), record.path) &&
          listEachOther(model, host, peer),
      )
    );
  }

  /** An expiry also needs clocks that agree, and a keep list that does not name the path. */
  function isDue(host: string, { path, expires }: SignedStatement, healthy: readonly string[]): boolean {
    if (expires === null) return true;
    const [state, { clean, peers }] = [model.host(host), model.config(host)];
    return (
      [...model.servers.keys()].every(
        (each) => model.host(each).clockSteps.length === 0 && model.env.wall(each) > expires,
      ) &&
      (peers.length === 0 || healthy.some((peer) => peer !== host && listEachOther(model, host, peer))) &&
      isCleanupActive(state, clean ?? { min: 0, max: 0, recent: 0, list: false }) &&
      !wasEverListed(state, path)
    );
  }

  return {
    onFact(fact) {
      if (fact.kind === "recording") checkAdmission(fact);
      if (fact.kind === "deletion_confirmed") checkConfirmation(fact);
    },
    findPending(servers) {
      const healthy = servers.map(({ name }) => name);
      for (const path of model.statements.keys())
        for (const host of healthy) {
          const { version, download } = model.replica(host, path);
          if (
            version === null ||
            !serves(model.config(host), path) ||
            model.env.records(host, path).committed === null
          )
            continue;
          const newest = newestOf(version, download) ?? version;
          // The expiry of a later version needs the confirmation of its client.
          const isProven = (each: SignedStatement): boolean =>
            each.expires === null ||
            each.time === newest.timestamp ||
            mustKnow(host, { ...each, ...confirmationOf(each) }, healthy);
          if (
            removalsOf(model, host, path, newest).some(
              (each) => mustKnow(host, each, healthy) && isProven(each) && isDue(host, each, healthy),
            )
          )
            return [
              "not_deleted",
              `${host} still serves ${model.describe(path, version)} at ${path}, which is deleted or has expired`,
            ];
        }
      return null;
    },
  };
}
