/**
 * Isolated: a command changes only the cluster that it names, and a server never takes the voters of another cluster.
 *
 * Peer files define how far a version may travel, because a server pulls validly signed versions from every address that
 * it lists. Addresses in a database link nothing.
 */
import { type Fact, isSame } from "../../model/facts.ts";
import { foundingOf, hasListed, linkedServers } from "../../model/membership.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

export function isolated({ model, clients }: CheckedRun): Invariant {
  function checkVersion({ host, path, version }: Fact<"recording">): void {
    const hasVersion = (name: string): boolean =>
      model.replica(name, path).admitted.some((each) => isSame(each, version));
    if (model.config(host).peers.some(({ name }) => hasVersion(name))) return;
    const signatures = model.signaturesOf(path, version);
    const isLinked = signatures.some(({ client }) => {
      const change = model.changes.get(client) ?? model.deployments.get(client);
      const named = change?.to ?? clients.get(client)?.upload.to ?? [];
      if (named.includes(host)) return true;
      const sources = [...named, ...[...model.servers.keys()].filter(hasVersion)];
      return linkedServers(model, sources, change?.startedAt ?? 0).has(host);
    });
    if (!isLinked && signatures.length > 0)
      throw new Violation(
        "wrong_cluster",
        `${host} admitted ${model.describe(path, version)} at ${path}, which was sent to another cluster`,
      );
  }

  function hasNamed(host: string, peer: string, time: number): boolean {
    return (
      hasListed(model, host, peer, time) ||
      model.configsSince(host, time).some(({ unresolvedPeers = [] }) => unresolvedPeers.includes(peer))
    );
  }

  /** A server follows another cluster only after a reset, and only if it and a server of that cluster list each other. */
  function checkVoters({ host, state: { epoch } }: Fact<"votes_stored">): void {
    const [own, next] = [foundingOf(model, host), model.foundings.get(epoch?.id ?? "")];
    if (own === undefined || next === undefined || own === next) return;
    const isInvited = [...model.servers.keys()].some(
      (peer) =>
        model.host(peer).clusters.has(next) && hasNamed(host, peer, next.at) && hasNamed(peer, host, next.at),
    );
    if (
      !isInvited &&
      !model.excuse("unsigned_steps_and_votes", model.isAnyImpaired("byzantine", "corrupt_stream"))
    )
      throw new Violation("wrong_cluster", `${host} adopted the voters of another cluster`);
  }

  return {
    onFact(fact) {
      if (fact.kind === "recording") checkVersion(fact);
      if (fact.kind === "votes_stored") checkVoters(fact);
    },
  };
}
