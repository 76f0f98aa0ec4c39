/**
 * Runs the deployments of `rows/retained-assets.ts` in their own namespaces, like `inside.ts`.
 *
 *   retain-round.ts RESULT DIRECTORY FIRST_BUILD BUILD...
 *
 * Each variant has its own cluster. On a shared one, the second deployment of a build would reuse the blocks of the first.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../support/rig/child-processes.ts";
import { parseJsonResult } from "../../support/rig/cluster-rig.ts";
import { BenchCluster } from "../harness/cluster.ts";
import { runMeasured } from "../harness/process-usage.ts";
import { expectSameTree } from "../harness/source-trees.ts";
import { costFromUsage, type RunCost } from "../results.ts";
import { createUnlimitedNetwork, trafficOf } from "./rate-limited-network.ts";

export type MeasuredDeployment = {
  readonly cost: RunCost;
  /** The client's own count, `sent_bytes`, which excludes protocol headers. */
  readonly payloadBytes: number;
  /** All bytes that the client sent over its link, including Ethernet, IP and TCP headers. */
  readonly linkBytes: number;
};
export type DeploymentPair = { readonly plain: MeasuredDeployment; readonly retained: MeasuredDeployment };

const NETNS_DIRECTORY = "/run/netns";
const SERVERS = 3;
const CLIENT_HOST = 0;
const SETTLE_MS = 300; // Lets the servers finish their remaining work before the next deployment is timed.

const [resultFile = "", directory = "", ...builds] = process.argv.slice(2);
mkdirSync(NETNS_DIRECTORY, { recursive: true });
execFileSync("mount", ["-t", "tmpfs", "lines", NETNS_DIRECTORY]);
const network = createUnlimitedNetwork(SERVERS);
const plainCluster = await BenchCluster.open(join(directory, "plain"), SERVERS, { network });
const retainingCluster = await BenchCluster.open(join(directory, "retained"), SERVERS, { network });
try {
  const pairs: DeploymentPair[] = [];
  for (const build of builds) {
    const plain = await deploy(plainCluster, build);
    const retained = await deploy(retainingCluster, build, "--retain", "assets/**");
    pairs.push({ plain, retained });
    for (const server of plainCluster.started)
      await expectSameTree(build, plainCluster.imageOf(server, "current"));
  }
  writeFileSync(resultFile, JSON.stringify(pairs.slice(1))); // The first build only warms the clusters up.
} finally {
  await plainCluster.close();
  await retainingCluster.close();
  rmSync(directory, { recursive: true });
}
process.exit(0);

async function deploy(
  cluster: BenchCluster,
  build: string,
  ...options: readonly string[]
): Promise<MeasuredDeployment> {
  const output = cluster.path("output.json");
  const upload = ["-i", cluster.key.file, "--replace", `${build}:/site/current`];
  const [command, environment] = cluster.client("sync", "--json", ...upload, ...options);
  const sentBefore = trafficOf(CLIENT_HOST).sent;
  const usage = await runMeasured(["sh", "-c", 'exec "$@" > "$0"', output, ...command], environment);
  await pause(SETTLE_MS);
  return {
    cost: costFromUsage(usage),
    payloadBytes: Number(parseJsonResult({ stdout: readFileSync(output, "utf8") })["sent_bytes"]),
    linkBytes: trafficOf(CLIENT_HOST).sent - sentBefore,
  };
}
