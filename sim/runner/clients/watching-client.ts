/** Implements the `watch` verb: runs the kernel's watcher on its own host, and records the versions that it reports. */
import type { UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import { createPoller } from "../../../kernel/client/watch/version-poller.ts";
import { continueWatch, startWatch } from "../../../kernel/client/watch/watcher.ts";
import type { Address, VPath } from "../../../kernel/core/model/ids.ts";
import { routineFor } from "../../../kernel/storage/request-table.ts";
import type { VerbOf } from "../../scenarios/script/script.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import { addClientHost, type SimulatedCluster } from "../cluster/cluster-state.ts";
import { createRoutineMachine } from "./routine-machine.ts";

export function startWatcher(cluster: SimulatedCluster, { client, path, from }: VerbOf<"watch">): void {
  const { world, monitor, watchers } = cluster;
  const number = watchers.length + 1;
  const host = world.host(client) === undefined ? client : `${client}w${number}`;
  watchers.push(host);

  /** Returns only if the first poll fails. */
  function* watch(): UpdateRoutine<string> {
    const poller = createPoller({
      path: path as VPath,
      entryPoints: from,
      fallback: { isLocal: () => false },
    });
    const first = yield* startWatch(poller, false);
    if (typeof first === "string") return first;
    for (let round = first; ; round = yield* continueWatch(poller, round)) {
      if (round.result.kind !== "version" || round.change === undefined) continue;
      const version = { image: round.result.version.image, timestamp: round.result.version.signed };
      // The invariants must not throw from inside the client's step.
      world.timeline.after(0, () => monitor.record({ kind: "watch_reported", host, path, version }));
    }
  }

  addClientHost(world, host, `10.95.0.${number}:0` as Address, () => {
    monitor.record({ kind: "watch_started", host, path, from });
    const machine = createRoutineMachine(watch(), {}, (ending) => [
      { kind: "trace", mark: "upload_ended", fields: { ok: false, ending } },
    ]);
    return {
      machine,
      inspect: () => machine.inspect(),
      programOf: (request) => routineFor(request, { db: DB_ROOT }),
      events: [],
      listens: "at_once",
      user: [cluster.publicKeyOf("known")],
    };
  }).start();
}
