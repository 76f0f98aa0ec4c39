/** Implements the `watch` verb: runs the kernel's watcher on its own host, and records the versions and outages that it reports. */
import type { Machine } from "../../../adapters/runtime/ports.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Subscription, WatcherState } from "../../../kernel/client/watch/state.ts";
import * as watcher from "../../../kernel/client/watch/watcher.ts";
import { featuresWithout } from "../../../kernel/core/features/feature.ts";
import { formatFeaturesHeader } from "../../../kernel/core/features/handshake-header.ts";
import type { Address, MonoMs, Now, VPath } from "../../../kernel/core/model/ids.ts";
import { routineFor } from "../../../kernel/storage/request-table.ts";
import type { Fact } from "../../model/facts.ts";
import type { VerbOf } from "../../scenarios/script/script.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import { addClientHost, type SimulatedCluster } from "../cluster/cluster-state.ts";

const RESUBSCRIBE_MS = 100;

export function startWatcher(cluster: SimulatedCluster, { client, path, also, from }: VerbOf<"watch">): void {
  const { world, monitor, watchers } = cluster;
  const number = watchers.length + 1;
  const host = world.host(client) === undefined ? client : `${client}w${number}`;
  watchers.push(host);

  const paths = [...new Set([path, also ?? path])] as VPath[];
  // The invariants must not throw from inside the client's step.
  const record = (fact: Fact): void => world.timeline.after(0, () => monitor.record(fact));

  function createMachine(state: WatcherState): Machine {
    /** The paths that are to be subscribed, each with the last version that was reported. */
    const waiting = new Map<VPath, Subscription["latest"]>(paths.map((each) => [each, null]));
    const statuses = new Map<VPath, string>();
    let subscribeAt = 0;

    function report(subscription: Subscription, now: Now, out: Effect[]): void {
      const {
        start,
        watched: { path: own, status },
      } = subscription;
      if (start === "pending") return;
      if (start !== "ok" && own === path)
        return void out.push(
          { kind: "trace", mark: "upload_ended", fields: { ok: false, ending: start } },
          { kind: "stopped" },
        );
      if (status !== (statuses.get(own) ?? "live")) {
        statuses.set(own, status);
        record({ kind: "watch_status", host, path: own, isOutage: status !== "live" });
        out.push({ kind: "trace", mark: "watch_status", fields: { path: own, status } });
      }
      const change = watcher.takeChange(subscription);
      if (change === null) return;
      const { image, signed, source } = change;
      record({ kind: "watch_reported", host, path: own, version: { image, timestamp: signed } });
      out.push({
        kind: "trace",
        mark: "watch_version",
        fields: { path: own, image, server: source.address },
      });
      if (own === path) return;
      watcher.unsubscribe(state, subscription);
      waiting.set(own, subscription.latest);
      subscribeAt = now.mono + RESUBSCRIBE_MS;
    }

    return {
      step(event, now) {
        if (now.mono >= subscribeAt) {
          for (const [each, latest] of waiting) watcher.subscribe(state, each, {}, now).latest = latest;
          waiting.clear();
          subscribeAt = Infinity;
        }
        const out = [...watcher.step(state, event, now)];
        for (const subscription of state.changed) report(subscription, now, out);
        state.changed.clear();
        return out;
      },
      wakeAt: () => Math.min(subscribeAt, watcher.wakeAt(state)) as MonoMs,
    };
  }

  addClientHost(world, host, `10.95.0.${number}:0` as Address, () => {
    for (const each of paths) monitor.record({ kind: "watch_started", host, path: each, from });
    const features = featuresWithout(cluster.disabled.get(client) ?? []);
    const state = watcher.createWatcher({ entryPoints: from, features, isLocal: () => false });
    return {
      machine: createMachine(state),
      offer: formatFeaturesHeader(features),
      // The state has cycles and generators, which the simulator cannot compare.
      inspect: () => ({
        servers: Array.from(
          state.servers.values(),
          ({ address, transport }) => `${address} ${transport.kind}`,
        ),
      }),
      programOf: (request) => routineFor(request, { db: DB_ROOT }),
      events: [],
      listens: "at_once",
      user: [cluster.publicKeyOf("known")],
    };
  }).start();
}
