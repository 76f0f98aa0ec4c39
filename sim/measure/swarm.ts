/**
 * One upload to a healthy cluster with lines of a given speed: how long until every server has it, against the least
 * time in which that is possible.
 */
import { assert } from "../../kernel/assert.ts";
import { keyed, next } from "../../kernel/prng.ts";
import { byteStringOfText } from "../../kernel/text.ts";
import { addNode } from "../run/servers.ts";
import { createCluster } from "../run/cluster.ts";
import { startUpload } from "../run/uploading.ts";
import type { Content, ContentEntry } from "../disk/content.ts";
import type { Crypto } from "../digest/crypto.ts";
import { PIECE_BYTES } from "../disk/file-bytes.ts";
import type { Host } from "../world/host-types.ts";
import { leastSeconds } from "./lower-bound.ts";
import type { RunOptions } from "../run/run-options.ts";
import type { UploadVerb } from "../script/script.ts";
import type { Cast } from "../run/participants.ts";
import { blocksPerSecond, type Traffic, trafficOf } from "./traffic.ts";
import { createProcessor, type Prices, type Processor } from "../world/processor.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";
import type { World } from "../world/world.ts";

export type SwarmOptions = {
  readonly seed: number;
  readonly servers: number;
  /** Of the image. */
  readonly bytes: number;
  /** Of every line, up and down, the client's among them. */
  readonly bitsPerSecond: number;
  /** Servers belong to so many zones in turn. */
  readonly zones?: number;
  /** Of a hundred servers, those whose lines have a tenth of the rate. */
  readonly slowPercent?: number;
  /** Each server has a processor with these. Without them, servers take no time. */
  readonly prices?: Prices | undefined;
};

export type Swarm = {
  readonly blocks: number;
  /** Servers that have the image. */
  readonly done: number;
  /** Seconds from the client's signature to the last server's commit; null when some have none in time. */
  readonly seconds: number | null;
  readonly leastSeconds: number;
  /** The same of the servers whose lines are not slow; null if all are alike. */
  readonly fast: { readonly seconds: number | null; readonly leastSeconds: number } | null;
  /** Bytes with all headers, from the signature on. */
  readonly traffic: Traffic;
  /** How often each block has entered a zone from another one; null without zones, and where only traffic is counted. */
  readonly crossings: number | null;
  readonly events: number;
  /** Microseconds of the processors of all servers together. */
  readonly work: number;
};

const FILE_BYTES = 32 * PIECE_BYTES;
const UPLOAD_AT = 5 * SECOND; // all servers know each other by then
const ENTRY_POINTS = 8;
export const SERVER_DELAY = { delayMin: 200, delayMax: 300 }; // microseconds one way: 0.5 ms there and back
export const CLIENT_DELAY = { delayMin: 2_000, delayMax: 3_000 };
const SCAN = 40 * MILLISECOND;
const SLOW_TIMES = 10;
const PATIENCE = 60; // seconds, and as many times the bound as the next
const BOUNDS_MAX = 20;
const LOOK = 10 * MILLISECOND;

/** Bits a second of the server with this place, from 0. Slow ones are spread evenly, and the first is one of them. */
export function rateOf({ bitsPerSecond, slowPercent = 0 }: SwarmOptions, at: number): number {
  const slowBefore = (servers: number): number => Math.ceil((servers * slowPercent) / 100);
  return slowBefore(at + 1) > slowBefore(at) ? bitsPerSecond / SLOW_TIMES : bitsPerSecond;
}

export function leastOf(options: SwarmOptions, isCounted = (_rate: number): boolean => true): number {
  const { servers, bytes, bitsPerSecond } = options;
  return leastSeconds({
    blocks: Math.ceil(bytes / PIECE_BYTES),
    client: blocksPerSecond(bitsPerSecond),
    servers: Array.from({ length: servers }, (_, at) => rateOf(options, at))
      .filter(isCounted)
      .map((rate) => ({ up: blocksPerSecond(rate), down: blocksPerSecond(rate) })),
  });
}

/** @param doneAt  microseconds from the signature to the commit of each server with a fast line, null without one */
export function fastOf(options: SwarmOptions, doneAt: readonly (number | null)[]): Swarm["fast"] {
  const { bitsPerSecond, slowPercent = 0 } = options;
  if (slowPercent === 0 || doneAt.length === 0) return null;
  const times = doneAt.filter((time) => time !== null);
  return {
    seconds: times.length < doneAt.length ? null : Math.max(...times) / SECOND,
    leastSeconds: leastOf(options, (rate) => rate === bitsPerSecond),
  };
}

/** Microseconds after which a swarm is given up. */
export function patienceOf(least: number): number {
  return Math.ceil((PATIENCE + BOUNDS_MAX * least) * SECOND);
}

/** A cluster that has just been given an image. */
export type BegunSwarm = {
  readonly world: World;
  readonly names: readonly string[];
  readonly hostOf: (name: string) => Host;
  readonly processors: readonly Processor[];
};

export function beginSwarm(
  options: SwarmOptions,
  cast: Cast,
  crypto: Crypto,
  { built, marked }: Pick<RunOptions, "built" | "marked">,
): BegunSwarm {
  const { seed, servers, bytes, bitsPerSecond, zones, prices } = options;
  const names = Array.from({ length: servers }, (_, at) => `n${at + 1}`);
  const cluster = createCluster(
    {
      seed,
      cluster: {
        nodes: servers,
        levels: 1,
        append: false,
        disk: "ordered",
        ...(zones === undefined ? {} : { zones }),
      },
      lines: [],
    },
    cast,
    { crypto, counted: true, ...(marked === undefined ? {} : { marked }) },
  );
  const { world } = cluster;
  built?.(world);
  world.network.addRule("*", "*", SERVER_DELAY);
  world.network.addRule("c1", "*", CLIENT_DELAY);
  world.network.addRule("*", "c1", CLIENT_DELAY);
  for (const name of names) addNode(cluster, cast, name, names).start();
  world.runUntil(UPLOAD_AT);
  const processors = world.hosts().flatMap((host) => {
    if (prices === undefined) return [];
    const processor = createProcessor(world.timeline, prices);
    host.setProcessor(processor);
    return [processor];
  });

  const verb: UploadVerb = {
    kind: "upload",
    client: "c1",
    path: "/site/image",
    content: 1,
    files: Math.ceil(bytes / FILE_BYTES),
    bytes: FILE_BYTES,
    mode: "replace",
    skew: 0,
    frozen: false,
    key: "known",
    old: null,
    to: names.slice(0, ENTRY_POINTS),
  };
  startUpload(cluster, cast, verb, imageOf(bytes));
  // Names are looked up and connections open before the client has read and signed its files.
  world.host("c1")?.hang("digest_names", SCAN, () => {});
  const rates = new Map(names.map((name, at) => [name, rateOf(options, at)]));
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
      assert(host !== undefined, "all hosts of a swarm stay");
      return host;
    },
  };
}

export function runSwarm(options: SwarmOptions, cast: Cast, crypto: Crypto): Swarm {
  const { servers } = options;
  let signedAt: number | null = null;
  const done = new Map<string, number>();
  const swarm = beginSwarm(options, cast, crypto, {
    marked(host, mark) {
      if (mark === "signing") signedAt = swarm.world.timeline.now();
      if (mark !== "download_done") return;
      done.set(host, swarm.world.timeline.now() - (signedAt ?? 0));
    },
  });
  const { world, names, hostOf } = swarm;
  const least = leastOf(options);
  const end = UPLOAD_AT + patienceOf(least);
  while (done.size < servers && world.timeline.now() < end) world.runUntil(world.timeline.now() + LOOK);

  return {
    blocks: Math.ceil(options.bytes / PIECE_BYTES),
    done: done.size,
    seconds: done.size < servers ? null : Math.max(...done.values()) / SECOND,
    leastSeconds: least,
    fast: fastOf(
      options,
      names
        .filter((_, at) => rateOf(options, at) === options.bitsPerSecond)
        .map((name) => done.get(name) ?? null),
    ),
    traffic: trafficOf(
      names.map((name) => hostOf(name)),
      [hostOf("c1")],
    ),
    crossings: null,
    events: world.trace.steps(),
    work: swarm.processors.reduce((sum, each) => sum + each.spent(), 0),
  };
}

/** Files of 1 MiB, the last of what is left; no two blocks are the same. */
export function imageOf(bytes: number): Content {
  const content = new Map<string, ContentEntry>();
  for (let from = 0; from < bytes; from += FILE_BYTES) {
    const name = byteStringOfText(`file${String(from / FILE_BYTES).padStart(6, "0")}`);
    const stream = keyed("image", name);
    const words = new Uint32Array(Math.ceil(Math.min(FILE_BYTES, bytes - from) / 4));
    for (let at = 0; at < words.length; at++) words[at] = next(stream);
    const file = new Uint8Array(words.buffer, 0, Math.min(FILE_BYTES, bytes - from));
    content.set(name, { kind: "file", bytes: file, executable: false });
  }
  return content;
}
