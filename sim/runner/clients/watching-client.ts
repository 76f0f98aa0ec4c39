/**
 * Implements the `watch` verb: runs the kernel's watcher on its own host, and records the versions and outages that it reports.
 *
 * At the end of a run, new clients start on the same host, so that they meet the same network faults and hold the same keys.
 */
import type { Machine } from "../../../adapters/runtime/ports.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { Subscription, WatcherConfig } from "../../../kernel/client/watch/state.ts";
import * as watcher from "../../../kernel/client/watch/watcher.ts";
import { featuresWithout } from "../../../kernel/core/features/feature.ts";
import { formatFeaturesHeader } from "../../../kernel/core/features/handshake-header.ts";
import type { Address, MonoMs, Now, VPath } from "../../../kernel/core/model/ids.ts";
import { routineFor } from "../../../kernel/storage/request-table.ts";
import type { WatchView } from "../../invariants/protocol/watch-comparison.ts";
import type { Fact } from "../../model/facts.ts";
import type { VerbOf } from "../../scenarios/script/script.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import { addClientHost, type SimulatedCluster, type WatchingClient } from "../cluster/cluster-state.ts";

const RESUBSCRIBE_MS = 100;
/** The watchers of one host take their connection and operation IDs from ranges of this size. */
const IDS_PER_WATCHER = 1_000_000;

const STATUS_BY_START = {
  ok: "live",
  unreachable: "silent",
  may_not_read: "refused",
  nothing_there: "not_configured",
} as const;

/** A client that connects, takes its first result, and disconnects. */
type NewClient = Machine & { readonly view: () => WatchView | null };

export function startWatcher(cluster: SimulatedCluster, { client, path, also, from }: VerbOf<"watch">): void {
  const { world, monitor, watchers } = cluster;
  const number = watchers.length + 1;
  const host = world.host(client) === undefined ? client : `${client}w${number}`;
  const paths = [...new Set([path, also ?? path])] as VPath[];
  // The invariants must not throw from inside the client's step.
  const record = (fact: Fact): void => world.timeline.after(0, () => monitor.record(fact));
  let compare: WatchingClient["compare"] = () => () => [];
  watchers.push({ host, compare: () => compare() });

  function createMachine(config: WatcherConfig, state: ReturnType<typeof watcher.createWatcher>): Machine {
    /** The paths that are to be subscribed, each with what its previous subscription knew. */
    const waiting = new Map<VPath, Pick<Subscription, "latest" | "removed">>(
      paths.map((each) => [each, { latest: null, removed: null }]),
    );
    const views = new Map<VPath, WatchView>(paths.map((each) => [each, { status: "live", version: null }]));
    const viewOf = (own: VPath) => views.get(own) as WatchView;
    let newClients: readonly NewClient[] = [];
    let [subscribeAt, started] = [0, 0];

    function report(subscription: Subscription, now: Now, out: Effect[]): void {
      const { start, status } = subscription;
      const own = subscription.watched.path;
      if (start === "pending") return;
      if (start !== "ok" && own === path)
        return void out.push(
          { kind: "trace", mark: "upload_ended", fields: { ok: false, ending: start } },
          { kind: "stopped" },
        );
      if (status !== viewOf(own).status) {
        views.set(own, { ...viewOf(own), status });
        const condition = status === "live" || status === "behind" ? status : "outage";
        record({ kind: "watch_status", host, path: own, condition });
        out.push({ kind: "trace", mark: "watch_status", fields: { path: own, status } });
      }
      const before = subscription.latest;
      const change = watcher.takeChange(subscription);
      const { latest } = subscription;
      // A later signature of the delivered image is no change for the application, but the watch never goes back behind it.
      const taken =
        change ?? (latest !== before && latest?.image === viewOf(own).version?.image ? latest : null);
      if (taken === null) return;
      const version = { image: taken.image, timestamp: taken.signed };
      views.set(own, { status, version });
      record({ kind: "watch_reported", host, path: own, version });
      if (change === null) return;
      const { image, source } = change;
      out.push({
        kind: "trace",
        mark: "watch_version",
        fields: { path: own, image, server: source.address },
      });
      if (own === path) return;
      watcher.unsubscribe(state, subscription);
      waiting.set(own, { latest: subscription.latest, removed: subscription.removed });
      subscribeAt = now.mono + RESUBSCRIBE_MS;
    }

    function connect(own: VPath, entryPoints: readonly string[]): NewClient {
      const created = createNewClient({ ...config, entryPoints }, own, ++started * IDS_PER_WATCHER + 1);
      newClients = [...newClients, created];
      return created;
    }

    compare = () => {
      newClients = [];
      const pairs = paths.map((own) => {
        const address = state.paths.get(own)?.source?.address;
        const source = address && world.network.endpointAt(address)?.name;
        return { own, named: connect(own, from), atSource: source ? connect(own, [source]) : null };
      });
      world.host(host)?.feed({ kind: "wake" });
      return () =>
        newClients.some((each) => each.view() === null)
          ? null
          : pairs.map(({ own, named, atSource }) => ({
              host,
              path: own,
              running: viewOf(own),
              fresh: named.view() as WatchView,
              freshAtSource: atSource?.view() ?? null,
            }));
    };

    return {
      step(event, now) {
        if (now.mono >= subscribeAt) {
          for (const [each, known] of waiting) Object.assign(watcher.subscribe(state, each, {}, now), known);
          waiting.clear();
          subscribeAt = Infinity;
        }
        const out = [...watcher.step(state, event, now)];
        for (const subscription of state.changed) report(subscription, now, out);
        state.changed.clear();
        return [...out, ...newClients.flatMap((each) => each.step(event, now))];
      },
      wakeAt: () =>
        Math.min(subscribeAt, watcher.wakeAt(state), ...newClients.map((each) => each.wakeAt())) as MonoMs,
    };
  }

  addClientHost(world, host, `10.95.0.${number}:0` as Address, () => {
    const features = featuresWithout(cluster.disabled.get(client) ?? []);
    const polls = !features.includes("watch");
    for (const each of paths) monitor.record({ kind: "watch_started", host, path: each, from, polls });
    const config = { entryPoints: from, features, isLocal: () => false };
    const state = watcher.createWatcher(config);
    return {
      machine: createMachine(config, state),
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

function createNewClient(config: WatcherConfig, path: VPath, firstId: number): NewClient {
  const state = { ...watcher.createWatcher(config), nextId: firstId };
  let subscription: Subscription | null = null;
  let view: WatchView | null = null;
  return {
    step(event: Event, now: Now) {
      subscription ??= watcher.subscribe(state, path, {}, now);
      const out = watcher.step(state, event, now);
      if (view !== null || subscription.start === "pending") return out;
      const change = watcher.takeChange(subscription);
      const version = change && { image: change.image, timestamp: change.signed };
      view = { status: STATUS_BY_START[subscription.start], version };
      watcher.unsubscribe(state, subscription);
      return [...out, ...watcher.step(state, { kind: "wake" }, now)];
    },
    wakeAt: () => watcher.wakeAt(state),
    view: () => view,
  };
}
