/**
 * Benchmarks a server with 1,000 upload keys against one with 10, each key in its own file. It measures CPU time during
 * uploads, when idle and when joining a cluster.
 */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { newKeyPair } from "../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { pause } from "../../support/rig/child-processes.ts";
import { BenchCluster } from "../harness/cluster.ts";
import { processorSecondsOf } from "../harness/process-usage.ts";
import {
  type TargetCheck,
  type RunCost,
  CostsByTool,
  type BenchmarkGroup,
  type BenchmarkContext,
  type BenchmarkResult,
  serverSeconds,
} from "../results.ts";
import { makeTinySources } from "../harness/source-trees.ts";

const KEYS = [10, 1_000];
const IMAGES = 300;
const UPLOADS = 5;
const IDLE_MS = 30_000;
const TITLE = "1000 keys, each in a file";
const PHASES = ["uploads", "idle", `joining with ${IMAGES} images`] as const;

export const uploadKeysBenchmark: BenchmarkGroup = { rows: { keys: TITLE }, measure };

const nameOf = (phase: (typeof PHASES)[number], keys: number | undefined): string => `${phase}, ${keys} keys`;

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const costs = new CostsByTool();
  const clusters = new Map<number, BenchCluster>();
  const images = Math.ceil(IMAGES / context.scale);
  try {
    for (const keys of KEYS) {
      const cluster = await BenchCluster.open(join(context.directory, `keys-${keys}`), 1);
      clusters.set(keys, cluster);
      await cluster.stop(1);
      await startWithKeys(cluster, 1, keys);
      await cluster.replaceAll(makeTinySources(cluster.path("source"), images));
    }
    for (const round of context.rounds()) {
      for (const [keys, cluster] of clusters) {
        const seconds =
          (await startWithKeys(cluster, 2, keys)) +
          (await cluster.waitForImages(2, images + round * UPLOADS));
        costs.add(
          nameOf(PHASES[2], keys),
          costOfServers(cluster, seconds, processorSecondsOf(cluster.pidOf(2))),
        );
        const sources = makeTinySources(cluster.path(`r${round}`), UPLOADS);
        costs.add(nameOf("uploads", keys), await cluster.replaceEach(sources));
      }
      await pause(IDLE_MS / 3 / context.scale); // Let the background work triggered by the uploads finish.
      const before = new Map(Array.from(clusters, ([keys, cluster]) => [keys, cluster.processorSeconds()]));
      await pause(Math.max(IDLE_MS / context.scale, 5_000));
      for (const [keys, cluster] of clusters) {
        const cpuSeconds = cluster.processorSeconds() - (before.get(keys) ?? 0);
        costs.add(nameOf("idle", keys), costOfServers(cluster, IDLE_MS / 1_000, cpuSeconds));
        await cluster.stop(2);
        rmSync(cluster.path("server-2"), { recursive: true });
      }
    }
  } finally {
    for (const cluster of clusters.values()) await cluster.close();
  }
  const checks = PHASES.map(
    (phase): TargetCheck => ({
      what: `server CPU time / that with 10 keys: ${phase}`,
      unit: "x",
      most: 1.5,
      values: costs.compareByRound(
        nameOf(phase, KEYS[1]),
        nameOf(phase, KEYS[0]),
        (a, b) => serverSeconds(a) / serverSeconds(b),
      ),
    }),
  );
  return [{ id: "keys", title: TITLE, costs, checks }];
}

/** Starts a server with `keys` upload keys, of which the client's key is the last. */
function startWithKeys(cluster: BenchCluster, server: number, keys: number): Promise<number> {
  const lines = [...Array.from({ length: keys - 1 }, () => newKeyPair().public), cluster.key.publicLine];
  const namedKeys = Object.fromEntries(lines.map((line, at) => [`user-${at}`, [line]]));
  const more = `upload-keys: [${Object.keys(namedKeys).join(", ")}]\n`;
  cluster.writeFiles(server, [1, 2], { site: { more } }, { masterKeys: [], namedKeys });
  return cluster.start(server);
}

function costOfServers(cluster: BenchCluster, seconds: number, processorSeconds: number): RunCost {
  const servers = { processorSeconds, peakMiB: cluster.memoryMiBOf(2, "VmHWM") };
  return { seconds, durableSeconds: seconds, processorSeconds: 0, peakMiB: 0, servers };
}
