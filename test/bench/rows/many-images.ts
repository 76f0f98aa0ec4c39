/**
 * Benchmarks how uploads scale with the number of images: about 100,000 existing images in the base directory, or
 * hundreds of destinations in one command.
 */
import { randomBytes } from "node:crypto";
import { linkSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { decodeState, encodeState } from "../../../kernel/core/wire/files/state-file.ts";
import { BenchCluster } from "../harness/cluster.ts";
import {
  allProcessorSeconds,
  CostsByTool,
  type BenchmarkGroup,
  type BenchmarkContext,
  type BenchmarkResult,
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
