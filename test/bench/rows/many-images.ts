/**
 * Benchmarks how uploads scale with the number of images: about 100,000 existing images in the base directory,
 * hundreds of destinations in one command, a busy machine, or a new server that catches up.
 */
import { randomBytes } from "node:crypto";
import { linkSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { decodeState, encodeState } from "../../../kernel/core/wire/files/state-file.ts";
import { pause, spawnProcess } from "../../support/rig/child-processes.ts";
import { processorSecondsOf } from "../harness/process-usage.ts";
import { BenchCluster } from "../harness/cluster.ts";
import {
  allProcessorSeconds,
  BASELINE_CHECKOUT,
  CostsByTool,
  type BenchmarkGroup,
  type BenchmarkContext,
  type BenchmarkResult,
  type RunCost,
  serverSeconds,
} from "../results.ts";
import { makeTinySources } from "../harness/source-trees.ts";

/** Numbers of existing images. A base directory holds at most 100,000, and the measured uploads must still fit. */
const IMAGES = [1_000, 99_000];
const DESTINATIONS = [50, 500];
const SERVERS = 2;
/** Uploads per round. One upload is too short to measure, because Linux counts CPU time in 10 ms ticks. */
const UPLOADS = 5;
const TITLES = {
  beside: `${UPLOADS} tiny uploads beside 99000 images`,
  turns: "500 destinations in one command",
};

export const manyImagesBenchmarks: BenchmarkGroup = {
  rows: TITLES,
  measure: async (context) => [
    ...(context.isSelected("beside") ? [await measureExistingImages(context)] : []),
    ...(context.isSelected("turns") ? [await measureManyDestinations(context)] : []),
  ],
};

const BUSY_IMAGES = 100;
const BUSY_LOOPS = 8;
const CATCH_UP_PATHS = 3_000;
const SLOW_CATCH_UP_PATHS = 1_000;
const SLOW_FLUSH_MS = 10;
const LOAD_TITLES = {
  busy: `${BUSY_IMAGES} tiny images to 3 servers beside ${BUSY_LOOPS} busy loops`,
  "catch-up": `a new server catches up on ${CATCH_UP_PATHS} paths of 3 small files`,
  "catch-up-10ms": `a new server with ${SLOW_FLUSH_MS} ms flushes catches up on ${SLOW_CATCH_UP_PATHS} paths of 3 small files`,
};
/** Each row's target is half of the other checkout's `figure`. Only the new server has the slow disk. */
const CATCH_UPS = {
  "catch-up": {
    paths: CATCH_UP_PATHS,
    flushMs: 0,
    figure: "processorSeconds",
    what: "CPU time / that of the other checkout (the target is for 5b655ecd)",
  },
  "catch-up-10ms": {
    paths: SLOW_CATCH_UP_PATHS,
    flushMs: SLOW_FLUSH_MS,
    figure: "seconds",
    what: "time / that of the other checkout (the target is for 41827fe6)",
  },
} as const;

export const manyPathsBenchmarks: BenchmarkGroup = {
  rows: LOAD_TITLES,
  isOptional: true,
  measure: async (context) => [
    ...(context.isSelected("busy") ? [await measureBusyMachine(context)] : []),
    ...(context.isSelected("catch-up") ? [await measureCatchUp(context, "catch-up")] : []),
    ...(context.isSelected("catch-up-10ms") ? [await measureCatchUp(context, "catch-up-10ms")] : []),
  ],
};

async function measureExistingImages(context: BenchmarkContext): Promise<BenchmarkResult> {
  const costs = new CostsByTool();
  const names = IMAGES.map((images) => `ciruela sync, ${images} images`);
  const clusters: BenchCluster[] = [];
  try {
    for (const images of IMAGES) {
      const cluster = await BenchCluster.open(join(context.directory, `images-${images}`), SERVERS);
      clusters.push(cluster);
      await seedImages(cluster, images / context.scale);
      await cluster.replaceEach(makeTinySources(cluster.path("warm"), UPLOADS));
    }
    for (const round of context.rounds())
      for (const [at, cluster] of clusters.entries())
        costs.add(
          names[at] ?? "",
          await cluster.replaceEach(makeTinySources(cluster.path(`r${round}`), UPLOADS)),
        );
  } finally {
    for (const cluster of clusters) await cluster.close();
  }
  const [few = "", many = ""] = names;
  const values = costs.compareByRound(many, few, (a, b) => serverSeconds(a) / serverSeconds(b));
  const label = "server CPU time / that beside 1000 images";
  return {
    id: "beside",
    title: TITLES.beside,
    costs,
    checks: [{ what: label, unit: "x", most: 2.5, values }],
  };
}

/**
 * Writes empty images and their state files directly to the disks of stopped servers. Every server gets every image, so
 * the fake signatures are never verified.
 */
async function seedImages(cluster: BenchCluster, count: number): Promise<void> {
  const servers = cluster.started;
  mkdirSync(cluster.path("empty"));
  await cluster.replaceAll([cluster.path("empty")], "--allow-empty");
  for (const server of servers) await cluster.stop(server);
  const [first = "", ...others] = servers.map((server) => join(cluster.dbOf(server), "signatures/site"));
  const empty = decodeState(readFileSync(join(first, "empty.state")));
  if (!empty.ok) throw new Error(`the state of an image: ${empty.detail}`);
  const since = Date.now() - count;
  for (let at = 0; at < count; at++) {
    const [name, file] = [`image-${at}`, `image-${at}.state`];
    const signatures = [{ timestamp: since + at, bytes: randomBytes(64) }];
    writeFileSync(
      join(first, file),
      encodeState(`/site/${name}` as VPath, { image: empty.value.image, signatures }),
    );
    for (const other of others) linkSync(join(first, file), join(other, file));
    for (const server of servers) mkdirSync(cluster.imageOf(server, name));
  }
  await Promise.all(servers.map((server) => cluster.start(server)));
  for (const server of servers) await cluster.waitForImages(server, count + 1);
}

async function measureManyDestinations(context: BenchmarkContext): Promise<BenchmarkResult> {
  const costs = new CostsByTool();
  const names = DESTINATIONS.map((count) => `ciruela sync, ${count} destinations`);
  for (const round of context.rounds())
    for (const [at, count] of DESTINATIONS.entries()) {
      const cluster = await BenchCluster.open(
        join(context.directory, `destinations-${round}-${count}`),
        SERVERS,
      );
      try {
        const sources = makeTinySources(cluster.path("source"), Math.ceil(count / context.scale));
        costs.add(names[at] ?? "", await cluster.replaceAll(sources));
        for (const server of cluster.started) {
          const { length } = readdirSync(cluster.rootOf(server));
          if (length !== sources.length)
            throw new Error(`${length} of ${sources.length} images have arrived`);
        }
      } finally {
        await cluster.close();
      }
    }
  const [few = "", many = ""] = names;
  const values = costs.compareByRound(many, few, (a, b) => allProcessorSeconds(a) / allProcessorSeconds(b));
  const label = "all arrive; CPU time / that of 50 destinations";
  return { id: "turns", title: TITLES.turns, costs, checks: [{ what: label, unit: "x", most: 11, values }] };
}

async function measureBusyMachine(context: BenchmarkContext): Promise<BenchmarkResult> {
  const costs = new CostsByTool();
  const nameOf = (loops: number): string => `ciruela sync, ${loops} busy loops`;
  for (const round of context.rounds())
    for (const count of [0, BUSY_LOOPS]) {
      const directory = join(context.directory, `busy-${round}-${count}`);
      const cluster = await BenchCluster.open(directory, 3, { sharesScheduling: true });
      // Each loop ends by itself if this process is killed.
      const loops = Array.from({ length: count }, () =>
        spawnProcess(["sh", "-c", "while kill -0 $PPID; do :; done"]),
      );
      try {
        const sources = makeTinySources(cluster.path("source"), Math.ceil(BUSY_IMAGES / context.scale));
        costs.add(nameOf(count), await cluster.replaceAll(sources));
      } finally {
        await Promise.all(loops.map((loop) => loop.stop("SIGKILL")));
        await cluster.close();
      }
    }
  const values = costs.compareByRound(
    nameOf(BUSY_LOOPS),
    nameOf(0),
    (a, b) => serverSeconds(a) / serverSeconds(b),
  );
  const what = "server CPU time / that without busy loops";
  return { id: "busy", title: LOAD_TITLES.busy, costs, checks: [{ what, unit: "x", most: 1.5, values }] };
}

async function measureCatchUp(
  context: BenchmarkContext,
  id: keyof typeof CATCH_UPS,
): Promise<BenchmarkResult> {
  const { paths, flushMs, figure, what } = CATCH_UPS[id];
  const costs = new CostsByTool();
  const count = Math.ceil(paths / context.scale);
  const cluster = await BenchCluster.open(join(context.directory, id), SERVERS);
  try {
    await cluster.stop(2);
    const sources = makeTinySources(cluster.path("source"), count);
    for (const source of sources)
      for (const name of ["a", "b"]) writeFileSync(join(source, name), source + name);
    for (let at = 0; at < count; at += BUSY_IMAGES)
      await cluster.replaceAll(sources.slice(at, at + BUSY_IMAGES), "--confirm", "1");
    for (const _ of context.rounds()) {
      costs.add("new server", await catchUp(cluster, count, null, flushMs));
      if (context.baselineCheckout !== null)
        costs.add(BASELINE_CHECKOUT, await catchUp(cluster, count, context.baselineCheckout, flushMs));
    }
  } finally {
    await cluster.close();
  }
  const values = costs.compareByRound("new server", BASELINE_CHECKOUT, (a, b) => a[figure] / b[figure]);
  return { id, title: LOAD_TITLES[id], costs, checks: [{ what, unit: "x", most: 0.5, values }] };
}

/** Starts the second server with an empty disk. Returns its cost, with that of its source under `servers`. */
async function catchUp(
  cluster: BenchCluster,
  count: number,
  checkout: string | null,
  flushMs: number,
): Promise<RunCost> {
  for (const directory of [cluster.dbOf(2), cluster.rootOf(2)]) {
    rmSync(directory, { recursive: true });
    mkdirSync(directory);
  }
  const usageOf = (server: number, before = 0) => ({
    processorSeconds: processorSecondsOf(cluster.pidOf(server)) - before,
    peakMiB: cluster.memoryMiBOf(server, "VmHWM"),
  });
  const [begin, before] = [performance.now(), usageOf(1).processorSeconds];
  await cluster.start(2, checkout, flushMs);
  // Polling the status page would add to the server's CPU time.
  while (readdirSync(cluster.rootOf(2)).filter((name) => !name.startsWith(".")).length < count) {
    cluster.assertAlive();
    await pause(250);
  }
  const seconds = (performance.now() - begin) / 1_000;
  const cost = { seconds, durableSeconds: seconds, ...usageOf(2), servers: usageOf(1, before) };
  await cluster.stop(2);
  return cost;
}
