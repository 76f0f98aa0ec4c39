/**
 * Measures how fast a small image propagates through a healthy cluster with datagram loss: when each server learns of
 * it, and when each has stored it. Images are uploaded one after another, each to its own path and to a single server.
 */
import { DEFAULT_LIMITS } from "../../../kernel/boundary/config.ts";
import { randomBelow, keyedPrng } from "../../../kernel/core/base/prng.ts";
import { addNode } from "../../runner/cluster/create-server.ts";
import { createCluster } from "../../runner/cluster/cluster.ts";
import { startUpload } from "../../runner/clients/uploading-clients.ts";
import type { Crypto } from "../../world/determinism/cached-crypto.ts";
import type { ProtocolUnderTest } from "../../runner/protocols/protocol-interface.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import { type UploadVerb, serverNames } from "../../scenarios/script/script.ts";
import { parseVerbText } from "../../scenarios/generators/generator-context.ts";

export type PropagationOptions = {
  readonly seed: number;
  readonly servers: number;
  /** Percentage of datagrams that are lost. */
  readonly lossPercent: number;
  readonly images: number;
};

/** Propagation delays, in gossip rounds since the first server accepted the image. */
export type PropagationDelays = {
  /**
   * Gossip rounds until a server starts downloading an image (`knows`) and until it finishes (`has`), with one value
   * per server and image.
   */
  readonly knows: readonly number[];
  readonly has: readonly number[];
  /**
   * Gossip rounds until the last server starts downloading an image (`allKnow`) and until it finishes (`allHave`), with
   * one value per image.
   */
  readonly allKnow: readonly number[];
  readonly allHave: readonly number[];
  /** Number of times that a server did not get an image before the timeout. */
  readonly missing: number;
};

const WARM_UP_MICROS = 10 * SECOND;
const PAUSE_MICROS = 2 * SECOND; // idle time between two uploads
const TIMEOUT_MICROS = 120 * SECOND;
const POLL_INTERVAL_MICROS = 20 * MILLISECOND;
const GOSSIP_ROUND_MICROS = DEFAULT_LIMITS.gossipIntervalMs * MILLISECOND;
const FILE_BYTES_MAX = 200; // maximum size of the uploaded file

type TimesByHost = Map<string, number>;

export function measurePropagation(
  { seed, servers, lossPercent, images }: PropagationOptions,
  protocol: ProtocolUnderTest,
  crypto: Crypto,
): PropagationDelays {
  const names = serverNames(servers);
  const started = new Map<string, TimesByHost>();
  const done = new Map<string, TimesByHost>();
  const timesByEvent: Readonly<Record<string, Map<string, TimesByHost>>> = {
    download_started: started,
    download_done: done,
  };
  const cluster = createCluster(
    { seed, cluster: { nodes: servers, levels: 1, append: false, disk: "ordered" }, lines: [] },
    protocol,
    {
      crypto,
      counted: true,
      marked(host, mark, fields) {
        const path = String(fields["path"]);
        const times = timesByEvent[mark]?.get(path);
        if (times !== undefined && !times.has(host)) times.set(host, world.timeline.now());
      },
    },
  );
  const { world } = cluster;
  world.network.addRule("*", "*", { loss: { hits: lossPercent, outOf: 100 } });
  for (const name of names) addNode(cluster, name, names).start();
  world.runUntil(WARM_UP_MICROS);

  const stream = keyedPrng(seed, "spread");
  const spread = {
    knows: [] as number[],
    has: [] as number[],
    allKnow: [] as number[],
    allHave: [] as number[],
  };
  let missing = 0;
  for (let nth = 1; nth <= images; nth++) {
    const path = `/site/image${nth}`;
    const [knows, has]: [TimesByHost, TimesByHost] = [new Map(), new Map()];
    started.set(path, knows);
    done.set(path, has);
    // Start the upload at a random point in the gossip round, as a real user would.
    world.runUntil(world.timeline.now() + randomBelow(stream, GOSSIP_ROUND_MICROS));
    const to = `n${1 + randomBelow(stream, servers)}`;
    const upload = `upload c${nth} ${path} #${nth} files=1 bytes=${FILE_BYTES_MAX} to ${to}`;
    startUpload(cluster, parseVerbText(upload) as UploadVerb);
    const end = world.timeline.now() + TIMEOUT_MICROS;
    while (has.size < servers && world.timeline.now() < end)
      world.runUntil(world.timeline.now() + POLL_INTERVAL_MICROS);
    missing += servers - has.size;
    recordDelays(spread.knows, spread.allKnow, knows, knows);
    recordDelays(spread.has, spread.allHave, has, knows);
    world.runUntil(world.timeline.now() + PAUSE_MICROS);
  }
  return { ...spread, missing };
}

function recordDelays(perServer: number[], perImage: number[], times: TimesByHost, since: TimesByHost): void {
  const first = Math.min(...since.values());
  const rounds = Array.from(times.values(), (time) => (time - first) / GOSSIP_ROUND_MICROS);
  perServer.push(...rounds);
  if (rounds.length > 0) perImage.push(Math.max(...rounds));
}
