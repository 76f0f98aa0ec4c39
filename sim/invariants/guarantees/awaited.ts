/**
 * A conditional change waits for every server that is up. The voters have already decided it by then, so a change that
 * does not wait has succeeded too early, but not falsely.
 */
import { UPLOADER_DEFAULTS } from "../../../kernel/client/upload/uploader.ts";
import type { Fact } from "../../model/facts.ts";
import { permanentMembers } from "../../model/membership.ts";
import { problemsOf } from "../../runner/observation/inspect-server.ts";
import { type CheckedRun, type Invariant, perProcess } from "../invariant.ts";
import { trackReachability } from "../reachability.ts";
import { getOrCreate } from "../tables.ts";
import { Violation } from "../violation.ts";

export function awaited(run: CheckedRun): Invariant {
  const { model, world } = run;
  const hasBeenReachable = trackReachability(run);
  /** By server process: when it first received gossip from each peer. */
  const firstSeenBy = perProcess(() => new Map<string, number>());

  function firstSeenAt(name: string, peer: string): number | undefined {
    const host = world.host(name);
    return host && firstSeenBy(host).get(peer);
  }

  function checkChange({ outcome, isCurrent, elapsedMs }: Fact<"outcome_reported">): void {
    const { client, path, image, ok } = outcome;
    const change = model.changes.get(client);
    if (!ok || !isCurrent || change === undefined || elapsedMs >= UPLOADER_DEFAULTS.earlyMs) return;
    const skipped = permanentMembers(model, path).find((host) => {
      const replica = model.replica(host, path);
      return replica.download?.image === image && !replica.hasServed(image) && hasBeenReachable(client, host);
    });
    if (skipped === undefined) return;
    const unaware = change.to.filter(
      (name) => name !== skipped && (firstSeenAt(name, skipped) ?? Infinity) > change.startedAt,
    );
    const reported = unaware
      .flatMap((name) => problemsOf(world.host(name)))
      .flatMap(({ about, code }) =>
        ["network", `peer ${model.config(skipped).address}`].includes(about) ? code : [],
      );
    if (!model.excuseReported("reported_peer_uncounted", true, reported))
      throw new Violation(
        "server_skipped",
        `${client} succeeded while ${skipped} was still storing its change`,
        skipped,
      );
  }

  return {
    onFact: (fact) => {
      if (fact.kind === "outcome_reported") checkChange(fact);
    },
    onStep(host, { event }) {
      const peer = event.kind === "datagram" ? world.network.endpointAt(event.from)?.name : undefined;
      if (peer !== undefined) getOrCreate(firstSeenBy(host), peer, () => model.env.now());
    },
  };
}
