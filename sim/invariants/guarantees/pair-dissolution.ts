/**
 * A list of voters dissolves only at no cost to a user.
 *
 * Changes then proceed without the guarantee, and could erase one that had it. So no change is ever reserved in a cluster that
 * dissolves, whether before or afterwards. Nor does a list dissolve that someone has chosen, or because of silence or DNS.
 */
import type { Epoch, Fact, Founding } from "../../model/facts.ts";
import { foundingOf, holderOf, voterListOf } from "../../model/membership.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { SITE_KEY } from "../../world/network/addresses.ts";
import { cborFieldOf } from "../frame-decoder.ts";
import { type CheckedRun, type Invariant, perProcess } from "../invariant.ts";
import { Violation } from "../violation.ts";

/** The longest time from a poll to the proposal that is based on it. */
const ELECTION_MICROS = 60 * SECOND;

export function pairDissolution({ model }: CheckedRun): Invariant {
  /** By cluster, the paths for which a server has told a client that its change is reserved. */
  const reserved = new Map<Founding, Set<string>>();
  const requestedPathsAt = perProcess(() => new Map<string, string>());
  /** When each server last responded to another server's request about the voters. */
  const respondedAt = new Map<string, number>();
  const accepted = new Set<string>();

  function fail(code: "guard_dropped" | "voters_seized", message: string): void {
    if (!model.excuse("unsigned_steps_and_votes", model.isAnyImpaired("byzantine", "corrupt_stream")))
      throw new Violation(code, message);
  }

  /** Returns what should have kept `host` from dissolving `list`, or null. */
  function findObjection(host: string, list: Epoch): string | null {
    const configs = model.configsSince(host, model.env.now() - ELECTION_MICROS);
    if (list.isManual) return "is manual";
    if (
      configs.every(
        ({ settings }) => (settings?.everywhere.voters ?? settings?.everywhere.voterCount) !== undefined,
      )
    )
      return "is configured in server.yaml";
    if (configs.every(({ hasDnsName }) => hasDnsName === true)) return "has shrunk through DNS";
    if (configs.every(({ peers }) => peers.length < 1)) return "belongs to a single server";
    const shrunkAt = model.proposals.get(list.id) ?? 0;
    const silent = list.previous?.members.find((seat) => {
      const holders = [...model.servers.keys()].filter((name) =>
        model.configsSince(name, shrunkAt).some(({ machine }) => machine === seat.machine),
      );
      return (
        holderOf(model, seat) !== host && holders.every((name) => (respondedAt.get(name) ?? -1) < shrunkAt)
      );
    });
    return silent === undefined ? null : `has the silent member ${silent.machine}`;
  }

  function checkDissolution({ host, state }: Fact<"votes_stored">): void {
    const proposal = state.accepted?.epoch;
    if (proposal?.members.length !== 0 || state.epoch === null || accepted.has(proposal.id)) return;
    accepted.add(proposal.id);
    const objection = findObjection(host, state.epoch);
    if (objection !== null) fail("voters_seized", `${host} dissolves a list that ${objection}`);
    const founding = model.foundings.get(state.epoch.id);
    for (const path of (founding && reserved.get(founding)) ?? [])
      if (!model.excuse("votes_of_removed_path", model.env.records(host, path).removed !== null))
        fail("guard_dropped", `${host} dissolves a list under which a change of ${path} was reserved`);
  }

  return {
    onFact(fact) {
      if (fact.kind === "votes_stored") checkDissolution(fact);
    },
    onStep(host, { received, sent }) {
      if (received?.kind === "request" && received.type === "ReplaceDir") {
        const path = cborFieldOf(received.body, "path");
        if (typeof path === "string" && path.startsWith(`/${SITE_KEY}/`))
          requestedPathsAt(host).set(`${received.conn} ${received.id}`, path);
      }
      for (const { kind, type, conn, id, body } of sent) {
        if (kind !== "response") continue;
        if (type === "Vote") respondedAt.set(host.name, model.env.now());
        if (type !== "ReplaceDir" || cborFieldOf(cborFieldOf(body, "vote"), "kind") !== "reserved") continue;
        const path = requestedPathsAt(host).get(`${conn} ${id}`);
        const founding = foundingOf(model, host.name);
        // A server may use a new list before it has stored it.
        if (path === undefined || founding === undefined || voterListOf(model, host.name) === null) continue;
        reserved.set(founding, (reserved.get(founding) ?? new Set<string>()).add(path));
        if (founding.isDissolved)
          fail("guard_dropped", `${host.name} reserved a change under a list that has dissolved`);
      }
    },
  };
}
