/**
 * Measures how long one upload takes to reach every server of a healthy cluster with links of a given speed, and
 * compares that with the theoretical minimum.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import { keyedPrng } from "../../../kernel/core/base/prng.ts";
import { byteStringOfText } from "../../../kernel/core/base/text.ts";
import { addNode } from "../../runner/cluster/create-server.ts";
import { createCluster } from "../../runner/cluster/cluster.ts";
import { startUpload } from "../../runner/clients/uploading-clients.ts";
import { type Content, type ContentEntry, randomBytes } from "../../world/disk/content/generated-trees.ts";
import type { Crypto } from "../../world/determinism/cached-crypto.ts";
import { FILE_CHUNK_BYTES } from "../../world/disk/state/file-bytes.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { minReplicationSeconds } from "./lower-bound.ts";
import type { RunOptions } from "../../runner/run-options.ts";
import type { UploadVerb } from "../../scenarios/script/script.ts";
import type { ProtocolUnderTest } from "../../runner/protocols/protocol-interface.ts";
import { blocksPerSecond, type TrafficTotals, measureTraffic } from "./traffic.ts";
import { createCpuModel, type CpuCosts, type CpuModel } from "../../world/hosts/cpu-model.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import type { World } from "../../world/hosts/world.ts";
import { parseVerbText } from "../../scenarios/generators/generator-context.ts";
import { DEFAULT_CLUSTER } from "../../scenarios/script/cluster-grammar.ts";

export type SwarmOptions = {
  readonly seed: number;
  readonly servers: number;
  /** Size of the image. */
  readonly bytes: number;
  /** Upload and download rate of every link, including the client's. */
  readonly bitsPerSecond: number;
  /** Number of zones, to which servers are assigned round-robin. */
  readonly zones?: number;
  /** Percentage of servers whose links have a tenth of the normal rate. */
  readonly slowPercent?: number;
  /** CPU costs for each server's simulated processor. If omitted, processing takes no time. */
  readonly prices?: CpuCosts | undefined;
};

export type SwarmResult = {
  readonly blocks: number;
  /** Number of servers that have committed the image. */
  readonly done: number;
  /** Seconds from the client's signature to the last commit, or null if some server did not finish in time. */
  readonly seconds: number | null;
  readonly leastSeconds: number;
  /**
   * Measured and theoretical minimum replication times for the servers with full-rate links, or null if no server has a
   * slow link.
   */
  readonly fast: { readonly seconds: number | null; readonly leastSeconds: number } | null;
  /** Bytes sent since the client signed the upload, including all headers. */
  readonly traffic: TrafficTotals;
  /**
   * Mean number of times that a block enters a zone from outside. Null without zones, and for runs of the full kernel.
   */
  readonly crossings: number | null;
  readonly events: number;
  /** Total simulated CPU time of all servers, in microseconds. */
  readonly work: number;
};

const FILE_BYTES = 32 * FILE_CHUNK_BYTES;
const UPLOAD_AT_MICROS = 5 * SECOND; // all servers have discovered each other by then
const ENTRY_POINTS = 8;
export const SERVER_DELAY = { delayMin: 200, delayMax: 300 }; // one-way microseconds, for a 0.5 ms round trip
export const CLIENT_DELAY = { delayMin: 2_000, delayMax: 3_000 };
const SCAN_DELAY_MICROS = 40 * MILLISECOND;
const SLOW_LINK_DIVISOR = 10;
const BASE_TIMEOUT_SECONDS = 60; // The timeout is this many seconds plus `TIMEOUT_FACTOR` times the theoretical minimum.
const TIMEOUT_FACTOR = 20;
const POLL_INTERVAL_MICROS = 10 * MILLISECOND;

/**
 * Returns the link rate in bits per second of the server at index `at`. Slow servers are spaced evenly, starting with
 * the first.
 */
export function linkRateAt({ bitsPerSecond, slowPercent = 0 }: SwarmOptions, at: number): number {
  const slowBefore = (servers: number): number => Math.ceil((servers * slowPercent) / 100);
  return slowBefore(at + 1) > slowBefore(at) ? bitsPerSecond / SLOW_LINK_DIVISOR : bitsPerSecond;
}

export function minSwarmSeconds(options: SwarmOptions, isCounted = (_rate: number): boolean => true): number {
  const { servers, bytes, bitsPerSecond } = options;
  return minReplicationSeconds({
    blocks: Math.ceil(bytes / FILE_CHUNK_BYTES),
    client: blocksPerSecond(bitsPerSecond),
    servers: Array.from({ length: servers }, (_, at) => linkRateAt(options, at))
      .filter(isCounted)
      .map((rate) => ({ up: blocksPerSecond(rate), down: blocksPerSecond(rate) })),
  });
}

/**
 * @param doneAt for each fast server, the microseconds from the signature to its commit, or null if it did not commit
 */
export function fastServerTimes(
  options: SwarmOptions,
  doneAt: readonly (number | null)[],
): SwarmResult["fast"] {
  const { bitsPerSecond, slowPercent = 0 } = options;
  if (slowPercent === 0 || doneAt.length === 0) return null;
  const times = doneAt.filter((time) => time !== null);
  return {
    seconds: times.length < doneAt.length ? null : Math.max(...times) / SECOND,
    leastSeconds: minSwarmSeconds(options, (rate) => rate === bitsPerSecond),
  };
}

/**
 * Returns how many microseconds to wait for an upload to reach every server, given that it needs at least `minSeconds`
 * seconds.
 */
export function swarmTimeoutMicros(minSeconds: number): number {
  return Math.ceil((BASE_TIMEOUT_SECONDS + TIMEOUT_FACTOR * minSeconds) * SECOND);
}

/** A running cluster in which the upload has just started. */
export type RunningSwarm = {
  readonly world: World;
  readonly names: readonly string[];
  readonly hostOf: (name: string) => Host;
  readonly processors: readonly CpuModel[];
};

export function startSwarm(
  options: SwarmOptions,
  protocol: ProtocolUnderTest,
  crypto: Crypto,
  { built, ...observers }: Pick<RunOptions, "built" | "marked">,
): RunningSwarm {
  const { seed, servers, bytes, bitsPerSecond, zones, prices } = options;
  const names = Array.from({ length: servers }, (_, at) => `n${at + 1}`);
  const settings = { ...DEFAULT_CLUSTER, nodes: servers, disk: "ordered" } as const;
  const script = { seed, cluster: zones === undefined ? settings : { ...settings, zones }, lines: [] };
  const cluster = createCluster(script, protocol, { ...observers, crypto, counted: true });
  const { world } = cluster;
  built?.(world, cluster.model.exemptions);
  world.network.addRule("*", "*", SERVER_DELAY);
  world.network.addRule("c1", "*", CLIENT_DELAY);
  world.network.addRule("*", "c1", CLIENT_DELAY);
  for (const name of names) addNode(cluster, name, names).start();
  world.runUntil(UPLOAD_AT_MICROS);
  const processors = world.hosts().flatMap((host) => {
    if (prices === undefined) return [];
    const processor = createCpuModel(world.timeline, prices);
    host.setProcessor(processor);
    return [processor];
  });

  const size = `files=${Math.ceil(bytes / FILE_BYTES)} bytes=${FILE_BYTES}`;
  const upload = `upload c1 /site/image #1 ${size} to ${names.slice(0, ENTRY_POINTS).join(" ")}`;
  startUpload(cluster, parseVerbText(upload) as UploadVerb, generateSwarmImage(bytes));
  // Delay the client's scan, so that name resolution and connection setup finish before it signs.
  world.host("c1")?.hang("digest_names", SCAN_DELAY_MICROS, () => {});
  const rates = new Map(names.map((name, at) => [name, linkRateAt(options, at)]));
  for (const { name, station } of world.hosts()) {
    for (const lane of [station.up, station.down]) {
      lane.bitsPerSecond = rates.get(name) ?? bitsPerSecond;
      lane.bytes = 0;
    }
  }
  return {
    world,
    names,
    processors,
    hostOf(name) {
      const host = world.host(name);
      assert(host !== undefined, "no host is ever removed from a swarm");
      return host;
    },
  };
}

export function runSwarm(options: SwarmOptions, protocol: ProtocolUnderTest, crypto: Crypto): SwarmResult {
  const { servers } = options;
  let signedAt: number | null = null;
  const done = new Map<string, number>();
  const swarm = startSwarm(options, protocol, crypto, {
    marked(host, mark) {
      if (mark === "signing") signedAt = swarm.world.timeline.now();
      if (mark !== "download_done") return;
      done.set(host, swarm.world.timeline.now() - (signedAt ?? 0));
    },
  });
  const { world, names, hostOf } = swarm;
  const minSeconds = minSwarmSeconds(options);
  const end = UPLOAD_AT_MICROS + swarmTimeoutMicros(minSeconds);
  while (done.size < servers && world.timeline.now() < end)
    world.runUntil(world.timeline.now() + POLL_INTERVAL_MICROS);

  return {
    blocks: Math.ceil(options.bytes / FILE_CHUNK_BYTES),
    done: done.size,
    seconds: done.size < servers ? null : Math.max(...done.values()) / SECOND,
    leastSeconds: minSeconds,
    fast: fastServerTimes(
      options,
      names
        .filter((_, at) => linkRateAt(options, at) === options.bitsPerSecond)
        .map((name) => done.get(name) ?? null),
    ),
    traffic: measureTraffic(
      names.map((name) => hostOf(name)),
      [hostOf("c1")],
    ),
    crossings: null,
    events: world.trace.steps(),
    work: swarm.processors.reduce((sum, each) => sum + each.spent(), 0),
  };
}

/** Generates an image of 1 MiB files, with the remainder in the last file. All its blocks are distinct. */
export function generateSwarmImage(bytes: number): Content {
  const content = new Map<string, ContentEntry>();
  for (let from = 0; from < bytes; from += FILE_BYTES) {
    const name = byteStringOfText(`file${String(from / FILE_BYTES).padStart(6, "0")}`);
    const file = randomBytes(keyedPrng("image", name), Math.min(FILE_BYTES, bytes - from));
    content.set(name, { kind: "file", bytes: file, executable: false });
  }
  return content;
}
