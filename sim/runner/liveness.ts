/**
 * The one liveness check. After the faults have ended, everything that an invariant lists as pending must happen before
 * a single deadline. Servers outside the script's `core` stay broken, and the others must converge without them.
 */
import { findDifference } from "../invariants/protocol/watch-comparison.ts";
import { Violation } from "../invariants/violation.ts";
import { isOlder, newestOf } from "../model/facts.ts";
import { MILLISECOND, SECOND } from "../world/hosts/timeline.ts";
import { healthyServers, type SimulatedCluster } from "./cluster/cluster-state.ts";

/** The longest chain of documented timeouts that can outlast the faults, in seconds. */
const TIMEOUT_SECONDS = {
  noticeDeletedPath: 60,
  abandonDownloadWithoutSource: 120,
  backOffAfterAbort: 120,
  abandonDownloadOnPeer: 120,
  expireSilentPeer: 60,
};
const DEADLINE_MICROS = Object.values(TIMEOUT_SECONDS).reduce((sum, each) => sum + each) * SECOND;
/** A server polls three random peers every ten minutes. The deadline is postponed while only such a poll is awaited. */
const PEER_POLLS_MICROS = 3 * 600 * SECOND;
const UNLIMITED_BITS_PER_SECOND = 10_000_000;
/** Nothing may be pending at two polls that are this far apart, because a message may still be in flight at the first. */
const STABLE_MICROS = SECOND;
const POLL_MIN_MICROS = 50 * MILLISECOND;
const POLL_MAX_MICROS = 2 * SECOND;
/** Larger clusters are polled proportionally less often. */
const POLLED_SERVERS_MAX = 50;
/** A watcher has this long to agree with a new client, once the servers have converged. It covers the longest backoff. */
const COMPARISON_MICROS = 90 * SECOND;

/** Runs the healed cluster until nothing is pending, and returns how many microseconds that took. */
export function awaitConvergence(cluster: SimulatedCluster): number {
  const { world, monitor, readers, changes, nodes } = cluster;
  const [healthy, healedAt] = [healthyServers(cluster), world.timeline.now()];
  const pollMin = POLL_MIN_MICROS * Math.ceil(nodes.size / POLLED_SERVERS_MAX);
  let convergedAt: number | null = null;
  let countedFrom: number = healedAt;
  monitor.onHealed(healthy);
  for (let now: number = healedAt; ; world.runUntil(now)) {
    const forgetExemptions = cluster.model.exemptions.checkpoint();
    const urgent = changes.findPending(cluster) ?? monitor.findPending(healthy);
    const pending = urgent ?? monitor.findDelayed(healthy);
    if (pending !== urgent) countedFrom = Math.min(now, healedAt + PEER_POLLS_MICROS);
    if (
      pending !== null &&
      now >= Math.max(countedFrom, cluster.busyUntil) + DEADLINE_MICROS + transferMicros(cluster)
    )
      throw new Violation(...pending);
    if (pending === null && convergedAt !== null && readers.endsAt() === 0) break;
    // Only the last poll shows what an exemption has excused permanently.
    forgetExemptions();
    convergedAt = pending === null ? (convergedAt ?? now) : null;
    now +=
      pending === null
        ? STABLE_MICROS
        : Math.max(pollMin, Math.min(POLL_MAX_MICROS, Math.floor((now - healedAt) / 8)));
  }
  for (const host of healthy) monitor.reviewTrees(host, "server");
  monitor.onConverged(healthy);
  compareWatchers(cluster);
  return convergedAt - healedAt;
}

/** Compares each running watcher with new clients, until they agree. */
function compareWatchers({ world, model, watchers }: SimulatedCluster): void {
  const wait = (micros: number): void => world.runUntil(world.timeline.now() + micros);
  for (const { host, compare } of watchers) {
    const isRunning = (): boolean => world.host(host)?.state() === "running";
    for (const deadline = world.timeline.now() + COMPARISON_MICROS; isRunning(); wait(POLL_MAX_MICROS)) {
      const results = compare();
      const startedAt = world.timeline.now();
      while (isRunning() && results() === null) {
        if (world.timeline.now() >= startedAt + DEADLINE_MICROS)
          throw new Violation("watch_differs", `a new client on ${host} gets no first result`);
        wait(POLL_MIN_MICROS);
      }
      const difference = results()
        ?.map((each) => findDifference(model, each))
        .find((each) => each !== null);
      if (difference === undefined) break;
      if (startedAt >= deadline) throw new Violation(...difference);
    }
  }
}

/** Returns the time needed to send every upload to every server in sequence over the slowest link. */
function transferMicros({ script, world, nodes, bytes }: SimulatedCluster): number {
  const { uploadRate = Infinity, downloadRate = Infinity } = script.cluster;
  const links = world
    .hosts()
    .flatMap(({ station }) => [station.up.bitsPerSecond, station.down.bitsPerSecond]);
  return (
    (8 * bytes * nodes.size * SECOND) /
    Math.min(UNLIMITED_BITS_PER_SECOND, 8 * uploadRate, 8 * downloadRate, ...links)
  );
}

/** A path whose newest version reached a healthy server, but is on none of them because it had no source. */
export type UnavailablePath = { readonly path: string; readonly why: "never_whole" | "copies_lost" };

/** Lists the unavailable paths for the summary of a run. The liveness check covers them like any other path. */
export function findUnavailablePaths(cluster: SimulatedCluster): readonly UnavailablePath[] {
  const { model } = cluster;
  return [...model.signatures.keys()].flatMap((path) => {
    const replicas = healthyServers(cluster).map(({ name }) => model.replica(name, path));
    const newest = newestOf(...replicas.flatMap(({ admitted }) => admitted));
    if (newest === null) return [];
    const isAccountedFor = replicas.some(
      ({ tree, removing, results }) =>
        (tree.kind === "image" && tree.image === newest.image && !tree.isDamaged) ||
        !isOlder(removing, newest) ||
        results.check.get(newest.image) === "refused",
    );
    if (isAccountedFor) return [];
    return {
      path,
      why: replicas.some((each) => each.hasServed(newest.image)) ? "copies_lost" : "never_whole",
    };
  });
}
