/**
 * Deleted: a deletion or an expiry that one healthy server has stored removes the path from its peers, and no earlier signature
 * brings the path back. `retained.ts` checks that nothing else is removed.
 */
import { serves } from "../../model/configuration.ts";
import { type Fact, isSame, newestOf, type SignedStatement } from "../../model/facts.ts";
import { listEachOther } from "../../model/membership.ts";
import * as records from "../../model/records.ts";
import { CLOCK_PAUSE_MAX_MICROS, isClockPaused, mayKeepListProtect } from "../../model/retention.ts";
import type { NodeSpec } from "../../runner/protocols/protocol-interface.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { CheckedRun, Invariant, Pending } from "../invariant.ts";
import { Violation } from "../violation.ts";
import { diskOriginsOf } from "../../model/verdict.ts";

/** A server compares its clock with those of this many peers. */
const CLOCK_SAMPLES_MAX = 5;

export function deleted({ model }: CheckedRun): Invariant {
  const ignoresRecords = (host: string): boolean =>
    model.excuse(
      "records_unsupported",
      model.configsSince(host, 0).some(({ features }) => !features.includes("records")),
    );

  function checkAdmission({ host, path, version }: Fact<"recording">): void {
    const { saved, admitted } = model.replica(host, path);
    if (admitted.some((each) => isSame(each, version))) return;
    if (
      saved.some(({ kind, time }) => kind === "delete" && time >= version.timestamp) &&
      !ignoresRecords(host)
    )
      throw new Violation(
        "resurrected",
        `${host} has deleted ${path}, and then took ${model.describe(path, version)}, which is older`,
      );
  }

  /** A server judges a removal once, so every policy that it has had must permit it with the approvals that the peer has. */
  function permits(host: string, peer: string, record: SignedStatement): boolean {
    const config = model.config(host);
    if (!records.trustsRecord(config, record) || record.time > model.env.wall(host)) return false;
    if (record.kind === "confirm") return true;
    const judges = diskOriginsOf(model, host);
    const approvalsFor = (policy: NodeSpec): readonly SignedStatement[] =>
      records
        .approvalsOf(model, { ...policy, keys: config.keys }, record.path, null, record.time)
        .filter((each) => records.hasSaved(model, peer, each) && each.time <= model.env.wall(host));
    return (
      records.allowsDeletion(config) &&
      judges
        .flatMap((each) => model.configsSince(each, 0))
        .every((policy) => records.permitsRemoval(policy, record, [record, ...approvalsFor(policy)]))
    );
  }

  /** Returns true if the server has stored the record, or must take it from one of these peers. */
  function mustKnow(host: string, record: SignedStatement, peers: readonly string[]): boolean {
    if (records.hasSaved(model, host, record)) return !ignoresRecords(host);
    return peers.some(
      (peer) =>
        records.hasSaved(model, peer, record) &&
        serves(model.config(peer), record.path) &&
        !ignoresRecords(host) &&
        !ignoresRecords(peer) &&
        !model.excuse("deletion_not_permitted", !permits(host, peer, record)),
    );
  }

  /** Returns true if the clocks that a server knows may not have passed a time that its own clock shows. */
  function mayDoubtTime(host: string, time: number, healthy: readonly string[]): boolean {
    const hasPassed = (each: string, since: number): boolean =>
      Math.min(...records.continuedClocksOf(model, each, since)) > time;
    if (model.config(host).peers.every(({ name }) => name === host))
      return !hasPassed(host, model.host(host).startedAt);
    // A reading of a peer's clock is valid for as long as a pause.
    const others = [...model.servers.keys()].filter((each) => each !== host);
    const behind = others.filter((each) => !hasPassed(each, model.env.now() - CLOCK_PAUSE_MAX_MICROS));
    const witnesses = others.filter(
      (each) => healthy.includes(each) && !behind.includes(each) && listEachOther(model, host, each),
    );
    return Math.min(witnesses.length, CLOCK_SAMPLES_MAX - behind.length) < Math.max(1, behind.length);
  }

  function isDue(host: string, { path, expires }: SignedStatement, healthy: readonly string[]): boolean {
    if (expires === null) return true;
    return (
      !mayKeepListProtect(model, host, path) &&
      !isClockPaused(model, host) &&
      !model.excuse("expiry_unconfirmed_by_clocks", mayDoubtTime(host, expires, healthy))
    );
  }

  /** @param isSource selects the listed peers from which a server must take records */
  function findUnremoved(
    servers: readonly Host[],
    isSource: (host: string, peer: string) => boolean,
  ): Pending | null {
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
        const peers = model
          .config(host)
          .peers.flatMap(({ name }) => (healthy.includes(name) && isSource(host, name) ? name : []));
        const isProven = (each: SignedStatement): boolean =>
          each.expires === null ||
          (each.time === newest.timestamp && each.image === newest.image) ||
          !model.excuse(
            "expiry_of_missed_version",
            !mustKnow(host, { ...each, ...records.confirmationOf(each) }, peers),
          );
        const isOverdue = (each: SignedStatement): boolean =>
          (each.expires ?? 0) < model.env.wall(host) &&
          mustKnow(host, each, peers) &&
          isProven(each) &&
          isDue(host, each, healthy);
        if (records.removalsOf(model, host, path, newest).some(isOverdue))
          return [
            "not_deleted",
            `${host} still serves ${model.describe(path, version)} at ${path}, which is deleted or has expired`,
          ];
      }
    return null;
  }

  return {
    onFact(fact) {
      if (fact.kind === "recording") checkAdmission(fact);
    },
    findPending: (healthy) => findUnremoved(healthy, (host, peer) => listEachOther(model, host, peer)),
    findDelayed: (healthy) => findUnremoved(healthy, () => true),
  };
}
