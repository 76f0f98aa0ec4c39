/**
 * Benchmarks a server with 1,000 upload keys against one with 10, each key in its own file. It measures CPU time during
 * uploads, when idle and when joining a cluster.
 */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { newKeyPair } from "../../../adapters/keys/pair.ts";
import { pause } from "../../rig/process.ts";
import { Cluster } from "../cluster.ts";
import { processorSecondsOf } from "../process.ts";
import { type Check, type Cost, Costs, type Group, type Place, type Row, serverSeconds } from "../row.ts";
import { makeTinySources } from "../tree.ts";

const KEYS = [10, 1_000];
const IMAGES = 300;
const UPLOADS = 5;
const REST_MS = 30_000;
const TITLE = "1000 keys, each in a file";
const WORKS = ["uploads", "at rest", `joining with ${IMAGES} images`] as const;

export const keysRow: Group = { rows: { keys: TITLE }, measure };

const nameOf = (work: (typeof WORKS)[number], keys: number | undefined): string => `${work}, ${keys} keys`;

async function measure(place: Place): Promise<readonly Row[]> {
  const costs = new Costs();
  const clusters = new Map<number, Cluster>();
  const images = Math.ceil(IMAGES / place.scale);
  try {
    for (const keys of KEYS) {
      const cluster = await Cluster.open(join(place.directory, `keys-${keys}`), 1);
      clusters.set(keys, cluster);
      await cluster.stop(1);
      await startWith(cluster, 1, keys);
      await cluster.replaceAll(makeTinySources(cluster.path("source"), images));
    }
    for (const round of place.rounds()) {
      for (const [keys, cluster] of clusters) {
        const seconds =
          (await startWith(cluster, 2, keys)) + (await cluster.waitForImages(2, images + round * UPLOADS));
        costs.add(
          nameOf(WORKS[2], keys),
          costOfServers(cluster, seconds, processorSecondsOf(cluster.pidOf(2))),
        );
        const sources = makeTinySources(cluster.path(`r${round}`), UPLOADS);
        costs.add(nameOf("uploads", keys), await cluster.replaceEach(sources));
      }
      await pause(REST_MS / 3 / place.scale); // Let the background work triggered by the uploads finish.
      const before = new Map(Array.from(clusters, ([keys, cluster]) => [keys, cluster.processorSeconds()]));
      await pause(Math.max(REST_MS / place.scale, 5_000));
      for (const [keys, cluster] of clusters) {
        const used = cluster.processorSeconds() - (before.get(keys) ?? 0);
        costs.add(nameOf("at rest", keys), costOfServers(cluster, REST_MS / 1_000, used));
        await cluster.stop(2);
        rmSync(cluster.path("server-2"), { recursive: true });
      }
    }
  } finally {
    for (const cluster of clusters.values()) await cluster.close();
  }
  const checks = WORKS.map(
    (work): Check => ({
      what: `processor time of a server / that with 10 keys: ${work}`,
      unit: "x",
      most: 1.5,
      values: costs.compareByRound(
        nameOf(work, KEYS[1]),
        nameOf(work, KEYS[0]),
        (a, b) => serverSeconds(a) / serverSeconds(b),
      ),
    }),
  );
  return [{ id: "keys", title: TITLE, costs, checks }];
}

/** Starts a server with `keys` upload keys, of which the client's key is the last. */
function startWith(cluster: Cluster, server: number, keys: number): Promise<number> {
  const lines = [...Array.from({ length: keys - 1 }, () => newKeyPair().public), cluster.key.publicLine];
  const namedKeys = Object.fromEntries(lines.map((line, at) => [`user-${at}`, [line]]));
  const more = `upload-keys: [${Object.keys(namedKeys).join(", ")}]\n`;
  cluster.writeFiles(server, [1, 2], { site: { more } }, { masterKeys: [], namedKeys });
  return cluster.start(server);
}

function costOfServers(cluster: Cluster, seconds: number, processorSeconds: number): Cost {
  const servers = { processorSeconds, peakMiB: cluster.memoryMiBOf(2, "VmHWM") };
  return { seconds, durableSeconds: seconds, processorSeconds: 0, peakMiB: 0, servers };
}
