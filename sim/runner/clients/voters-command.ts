/** Implements the `voters` verb: runs the kernel's client of `ciruela voters` on its own host. */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import * as voters from "../../../kernel/client/voters/voters-client.ts";
import { featuresWithout } from "../../../kernel/core/features/feature.ts";
import { formatFeaturesHeader } from "../../../kernel/core/features/handshake-header.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { routineFor } from "../../../kernel/storage/request-table.ts";
import type { VerbOf } from "../../scenarios/script/script.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { DB_ROOT, SITE_KEY } from "../../world/network/addresses.ts";
import { addClientHost, secretOf, type SimulatedCluster } from "../cluster/cluster-state.ts";

export function startVotersCommand(
  cluster: SimulatedCluster,
  verb: VerbOf<"voters">,
  onSuccess: () => void,
): void {
  const [{ world, model, monitor, script }, { action, add = [], remove = [], key, to }] = [cluster, verb];
  const [{ name, address }, secret, at] = [
    cluster.changes.register(world, verb.client),
    secretOf(script, key),
    model.env.now(),
  ];
  const config: voters.VotersConfig = {
    path: `/${SITE_KEY}` as VPath,
    entryPoints: to,
    action,
    add,
    remove,
    deadlineMs: verb.deadline / MILLISECOND,
    features: featuresWithout(cluster.disabled.get(verb.client) ?? []),
  };
  const isMaster =
    key !== "second" &&
    to.some((host) => model.configsSince(host, 0).some(({ keys }) => keys.some((each) => each.key === key)));
  if (isMaster) monitor.record({ kind: "voters_ordered", action, to, at });

  function finish({ failure, view, isChanged }: voters.VotersResult): Effect {
    // The invariants must not throw from inside the client's step.
    if (failure === null && action !== "list")
      world.timeline.after(0, () => {
        const machines = view?.voters.flatMap(({ machine }) => machine ?? []) ?? [];
        monitor.record({
          kind: "voters_confirmed",
          host: name,
          machines,
          epoch: view?.epoch ?? 0,
          startedAt: at,
        });
        onSuccess();
      });
    const fields = {
      ok: failure === null,
      ending: failure?.code ?? (isChanged === true ? "changed" : "unchanged"),
    };
    return { kind: "trace", mark: "upload_ended", fields };
  }

  addClientHost(world, name, address, ({ now, crypto }) => {
    const state = voters.createVotersClient(config, now);
    const withResult = (effect: Effect): readonly Effect[] =>
      effect.kind === "stopped" && state.result !== null ? [finish(state.result), effect] : [effect];
    return {
      machine: {
        step: (event, time) => voters.step(state, event, time).flatMap(withResult),
        wakeAt: () => voters.wakeAt(state),
      },
      inspect: () => state,
      programOf: (request) => routineFor(request, { db: DB_ROOT }),
      events: [],
      listens: "at_once",
      offer: formatFeaturesHeader(config.features),
      user: [crypto.publicKeyOf(secret)],
      sign: (payload) => [crypto.sign(secret, payload)],
    };
  }).start();
}
