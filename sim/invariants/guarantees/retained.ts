/**
 * Preserved: `auto-clean` removes exactly the paths that its rules select, and only after evaluating them twice. Any other
 * removal needs a permitted deletion, or an expiry that more than one clock confirms. A failed deployment removes nothing.
 */
import { type Fact, isSame, type SignedStatement } from "../../model/facts.ts";
import * as records from "../../model/records.ts";
import * as retention from "../../model/retention.ts";
import { isCoveredByMount } from "../../runner/observation/inspect-server.ts";
import type { AutoCleanRules } from "../../scenarios/script/retention-rules.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

/** The time between the two evaluations. */
const PASS_MICROS = retention.FAST_CLOCK_SHARE * 10 * SECOND;

export function retained({ model, world }: CheckedRun): Invariant {
  /** By server, the time at which it decided its latest removals. */
  const decidedAt = new Map<string, number>();
  /** The removals of paths that show a volume instead of their image. Like any foreign tree, it is set aside first. */
  const covered = new Set<string>();

  function findObjection(
    { host, path, version, isQueued }: Fact<"removing">,
    rules: AutoCleanRules | null,
    decided: number,
  ): string | null {
    if (rules === null) return "auto-clean is off";
    const [state, now, own] = [
      model.host(host),
      model.env.now(),
      retention.ageOf(model, host, path, version),
    ];
    if (
      retention.mustKeep(
        state,
        rules,
        own,
        retention.heldSiblingsOf(model, host, path),
        model.wallRangeSince(host, decided)[1],
      )
    )
      return "the retention rules keep it";
    const firstPass = now - PASS_MICROS;
    const admittedBy = (at: string): readonly retention.AgedPath[] =>
      model
        .replica(host, at)
        .admitted.flatMap((each) => (each.at <= firstPass ? retention.ageOf(model, host, at, each) : []));
    const siblings = retention.siblingsOf(model, path).flatMap((other) =>
      admittedBy(other)
        .toSorted((a, b) => b.latest - a.latest)
        .slice(0, 1),
    );
    const wall = Math.max(
      model.env.wall(host) - PASS_MICROS / MILLISECOND,
      ...state.clockSteps.map((each) => each.wallBefore),
    );
    if (
      state.startedAt > firstPass ||
      admittedBy(path).length === 0 ||
      retention.mustKeep(state, rules, own, siblings, wall)
    )
      return "the retention rules kept it ten seconds ago";
    const since = model.replica(host, path).committedAt;
    return (
      (rules.list ? retention.findListProtection(state, path, since, now) : null) ??
      (isQueued ? null : retention.findClockDoubt(state, model.env.wall(host), now))
    );
  }

  function isOrdered({ host, path, version }: Fact<"removing">, record: SignedStatement): boolean {
    const { expires, time } = record;
    // A restored or cloned disk has the records that its origin has accepted.
    const judges = model.isImpaired(host, "disk_replaced") ? [...model.servers.keys()] : [host];
    const configs = judges
      .flatMap((each) => model.configsSince(each, record.signedAt))
      .filter((config) => records.trustsRecord(config, record) && records.allowsDeletion(config));
    const signers = records.removalsOf(model, host, path, version).filter((each) => each.time === time);
    const isPermitted =
      configs.some((config) =>
        records.permitsRemoval(config, record, [
          ...signers,
          ...records.approvalsOf(model, config, path, null, time),
        ]),
      ) || model.excuse("predates_policy", configs.length > 0 && records.mayPredatePolicy(model, host, time));
    if (!isPermitted || expires === null) return isPermitted;
    const state = model.host(host);
    if (
      model.config(host).clean?.list === true &&
      retention.isListed(state, path) &&
      state.keepLists.at(-1)?.at !== model.env.now() &&
      !state.keepLists.at(-1)?.text?.includes("=")
    )
      return false;
    const isAlone = model.configsSince(host, state.startedAt).some(({ peers }) => peers.length === 0);
    const witnesses = [...model.servers.keys()].filter((each) => records.hasSeenTime(model, each, expires));
    return witnesses.includes(host) && (witnesses.length > 1 || model.excuse("only_clock", isAlone));
  }

  const isOverdue = (host: string, path: string): boolean =>
    retention.isSelectedForCleanup(model, host, path) &&
    !retention.mayKeepListProtect(model, host, path) &&
    !retention.isClockPaused(model, host);

  return {
    onFact(fact) {
      if (fact.kind !== "removing" && fact.kind !== "tree_changed") return;
      const { host, path } = fact;
      const { removing, version } = model.replica(host, path);
      const hasTombstone = removing !== null && isSame(model.env.records(host, path).removed, removing);
      if (fact.kind === "tree_changed") {
        const isImage = version !== null && !covered.has(`${host} ${path}`);
        if (fact.by === "server" && fact.tree.kind === "absent" && isImage && !hasTombstone)
          throw new Violation("came_back", `${host} removed ${path} without first writing a tombstone`);
        return;
      }
      const server = world.host(host);
      if (server !== undefined && isCoveredByMount(server, path)) covered.add(`${host} ${path}`);
      else covered.delete(`${host} ${path}`);
      // The tombstone makes a removal final, so a retry is not a new decision.
      if (hasTombstone && isSame(removing, fact.version)) return;
      const now = model.env.now();
      const decided = fact.isQueued ? (decidedAt.get(host) ?? now) : now;
      const objections = model
        .configsSince(host, now)
        .map(({ clean }) => findObjection(fact, clean, decided));
      // A removal that both a record and the rules permit may be the first of a pass.
      if (objections.includes(null)) decidedAt.set(host, decided);
      else if (!records.removalsOf(model, host, path, fact.version).some((each) => isOrdered(fact, each)))
        throw new Violation("removed_wrongly", `${host} removed ${path} although ${objections[0]}`);
    },
    findPending(healthy) {
      for (const { name } of healthy)
        for (const path of model.signatures.keys())
          if (isOverdue(name, path))
            return ["kept_too_long", `${name} still has ${path}, although no retention rule keeps it`];
      return null;
    },
  };
}
