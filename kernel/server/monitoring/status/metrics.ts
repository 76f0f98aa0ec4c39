/**
 * Prometheus metrics for a server, following the Prometheus conventions for names, types and units.
 *
 * Labels must have low cardinality, so their values never come from peers or clients. They are problem kinds and
 * configured directories.
 *
 * Sources: https://prometheus.io/docs/practices/naming/ and
 * https://prometheus.io/docs/instrumenting/exposition_formats/ (text format 0.0.4).
 */
import { countSockets } from "../../../rpc/stream-acceptor.ts";
import { countByKind } from "../../../boundary/status/problem-catalog.ts";
import { tallyVoters } from "../../replication/votes/majority-health.ts";
import { outdatedPaths } from "../outdated-paths.ts";
import { countSlots } from "../../../block-scheduling/blocks/block-states.ts";
import { countServers } from "../../../gossip/peer-table.ts";
import { keyOf } from "../../../core/model/ids.ts";
import { silentPeerEntries } from "../../cluster/membership/roster.ts";
import type { NodeState } from "../../state/node-state.ts";
import { isStalled } from "../stalls/stalled-downloads.ts";
import { countStoredPaths, newestSigningTimes } from "../../state/path-inventory.ts";

export type MetricSample = { readonly labels: Readonly<Record<string, string>>; readonly value: number };
export type Metric = {
  readonly name: string;
  readonly type: "counter" | "gauge";
  readonly help: string;
  readonly samples: readonly MetricSample[];
};

export function metricsOf(node: NodeState): readonly Metric[] {
  const { receipts } = node;
  const { view } = node.gossip;
  const { transfer, transferAtStart: before } = node.gc;
  const downloads = [...node.downloads.running.values()];
  const missing = downloads.reduce(
    (sum, { slots }) => sum + (slots === null ? 0 : slots.count - countSlots(slots, "stored")),
    0,
  );
  /**
   * Counts from process start. The persisted total can drop after a crash, which Prometheus would misread as a huge
   * increase.
   */
  const bytesSinceStart = (kind: keyof typeof transfer): number => transfer[kind].bytes - before[kind].bytes;
  const tallies = node.config.directories.map(({ key }) => ({
    labels: { directory: `/${key}` },
    ...tallyVoters(node, key),
  }));
  return [
    gauge("ciruela_images", "Complete versions on this server, one per path.", countStoredPaths(node)),
    gauge("ciruela_downloads", "Versions that this server is downloading.", downloads.length),
    gauge(
      "ciruela_stalled_downloads",
      "Downloads that have no source for their missing blocks, or have received no data for five minutes.",
      downloads.filter((download) => isStalled(node, download)).length,
    ),
    gauge("ciruela_missing_blocks", "Blocks that running downloads are still missing.", missing),
    gauge("ciruela_uploads", "Paths that connected clients are uploading to.", receipts.paths.size),
    gauge("ciruela_connections", "Open connections with clients and peers.", countSockets(node.connections)),
    counter(
      "ciruela_fetched_bytes_total",
      "Bytes received from peers and clients.",
      bytesSinceStart("fetched"),
    ),
    counter(
      "ciruela_reused_bytes_total",
      "Bytes copied from files on this server.",
      bytesSinceStart("reused"),
    ),
    counter(
      "ciruela_linked_bytes_total",
      "Bytes in files hard-linked from other versions.",
      bytesSinceStart("linked"),
    ),
    counter("ciruela_served_bytes_total", "Bytes sent to peers and clients.", bytesSinceStart("served")),
    gauge("ciruela_listed_peers", "Addresses in the peer list.", view.listed.size),
    gauge(
      "ciruela_known_peers",
      "Other servers that this server has received gossip from.",
      countServers(view),
    ),
    gauge("ciruela_silent_peers", "Listed servers that are not responding.", silentPeerEntries(node).length),
    counter("ciruela_refused_datagrams_total", "Dropped datagrams, by reason.", [
      { labels: { reason: "undecodable" }, value: view.undecodable },
      { labels: { reason: "unlisted" }, value: view.unlisted },
    ]),
    gauge(
      "ciruela_conflicts",
      "Paths with two conflicting versions, neither of which may replace the other.",
      node.antiEntropy.conflicts.size,
    ),
    gauge(
      "ciruela_problems",
      "Problems that need an operator's attention, by kind.",
      countByKind(node.problems.list).map(([kind, value]) => ({ labels: { kind }, value })),
    ),
    gauge(
      "ciruela_last_change_timestamp_seconds",
      "Signing time of the newest complete version in the base directory, or 0 if there is none.",
      lastChangeSamples(node),
    ),
    gauge(
      "ciruela_paths_behind",
      "Paths for which this server knows of a newer version than the one it serves.",
      outdatedPathSamples(node),
    ),
    gauge(
      "ciruela_voters",
      "Voters of the base directory, or 0 if none have been chosen.",
      tallies.map(({ labels, size }) => ({ labels, value: size })),
    ),
    gauge(
      "ciruela_available_voters",
      "Voters that this server can use. A server without a seat reports it only while they are no majority.",
      tallies.flatMap(({ labels, size, missing }) =>
        missing === null ? [] : [{ labels, value: size - missing.length }],
      ),
    ),
  ];
}

/** A number stands for one sample without labels, and null for no sample. */
type MetricValue = number | null | readonly MetricSample[];

export function gauge(name: string, help: string, value: MetricValue): Metric {
  const samples = typeof value === "number" ? [{ labels: {}, value }] : (value ?? []);
  return { name, type: "gauge", help, samples };
}

export function counter(name: string, help: string, value: MetricValue): Metric {
  return { ...gauge(name, help, value), type: "counter" };
}

/**
 * Returns each directory's newest signing time in seconds. Servers that have the same images report the same values.
 */
function lastChangeSamples(node: NodeState): readonly MetricSample[] {
  const newest = newestSigningTimes(node);
  return node.config.directories.map(({ key }) => ({
    labels: { directory: `/${key}` },
    value: (newest.get(key) ?? 0) / 1_000,
  }));
}

function outdatedPathSamples(node: NodeState): readonly MetricSample[] {
  const counts = new Map<string, number>();
  for (const path of outdatedPaths(node)) counts.set(keyOf(path), (counts.get(keyOf(path)) ?? 0) + 1);
  return node.config.directories.map(({ key }) => ({
    labels: { directory: `/${key}` },
    value: counts.get(key) ?? 0,
  }));
}

/** Formats metrics in the Prometheus text exposition format. */
export function printMetrics(metrics: readonly Metric[]): string {
  return metrics
    .flatMap(({ name, type, help, samples }) => [
      `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`,
      ...samples.map(({ labels, value }) => `${name}${printLabels(labels)} ${value}\n`),
    ])
    .join("");
}

function printLabels(labels: MetricSample["labels"]): string {
  const all = Object.entries(labels).map(([name, value]) => `${name}="${escape(value)}"`);
  return all.length === 0 ? "" : `{${all.join(",")}}`;
}

function escape(value: string): string {
  return value.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n");
}
