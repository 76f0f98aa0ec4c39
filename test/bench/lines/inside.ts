/**
 * Runs one round of the rate-limited network benchmark (`rows/rate-limited-links.ts`). It runs in its own PID, mount and network
 * namespaces, so that Linux cleans up everything when it exits.
 *
 *   inside.ts SOURCE DIRECTORY RESULT [CHECKOUT]
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../support/rig/child-processes.ts";
import { BenchCluster } from "../harness/cluster.ts";
import { isProgramOnPath, runMeasured, type ResourceUsage } from "../harness/process-usage.ts";
import { BASELINE_CHECKOUT, type RunCost, CIRUELA_TOOL } from "../results.ts";
import { expectSameTree, makeLargeFile, flushAndWarmCache } from "../harness/source-trees.ts";
import { LINK_BITS_PER_SECOND, createRateLimitedNetwork } from "./rate-limited-network.ts";
import { distributeWithRsync } from "./rsync-baseline.ts";
import { type DistributionTask, waitForPaths } from "./distribution-task.ts";
import { distributeWithTorrent } from "./bittorrent-baseline.ts";

const SERVERS = [1, 2, 3, 4, 5, 6, 7, 8];
const URGENT_BYTES = 100_000;
const NETNS_DIRECTORY = "/run/netns"; // The directory in which `ip netns` registers named network namespaces.

/** One tool's cost, plus the bytes that the client sent and retransmitted. */
export type LinkMeasurement = RunCost & { readonly clientBytes: number; readonly resentBytes: number };
export type LinkRoundResult = {
  readonly hasDelay: boolean;
  readonly tools: Readonly<Record<string, LinkMeasurement>>;
  /** Seconds for a small upload to reach all servers while a large upload is running, keyed by Ciruela checkout. */
  readonly urgentSeconds: Readonly<Record<string, number>>;
};

const [source = "", directory = "", resultFile = "", baselineCheckout] = process.argv.slice(2);
mkdirSync(NETNS_DIRECTORY, { recursive: true });
execFileSync("mount", ["-t", "tmpfs", "lines", NETNS_DIRECTORY]);
mkdirSync(directory, { recursive: true });
const network = createRateLimitedNetwork(SERVERS.length);
const tools: Record<string, LinkMeasurement> = {};
const urgentSeconds: Record<string, number> = {};

async function measure(
  name: string,
  distribute: (own: DistributionTask) => Promise<ResourceUsage | RunCost>,
): Promise<void> {
  const own = join(directory, name.replaceAll(" ", "-"));
  await flushAndWarmCache(source);
  const [before, resent] = [network.clientSent(), network.clientResent()];
  const usage = await distribute({ network, source, directory: own, servers: SERVERS });
  const clientBytes = network.clientSent() - before;
  const resentBytes = network.clientResent() - resent;
  const synced = "durableSeconds" in usage ? 0 : (await runMeasured(["sync", "-f", own])).seconds;
  tools[name] = { durableSeconds: usage.seconds + synced, servers: null, ...usage, clientBytes, resentBytes };
}

async function measureCiruela(name: string, checkout: string | null): Promise<void> {
  const cluster = await BenchCluster.open(join(directory, "ours"), SERVERS.length, { network, checkout });
  const imagesOf = (image: string) => SERVERS.map((server) => cluster.imageOf(server, image));
  const upload = async (from: string, image: string): Promise<RunCost> => {
    const [seconds, cost] = await Promise.all([
      waitForPaths(imagesOf(image), performance.now()),
      cluster.replace(from, image),
    ]);
    return { ...cost, seconds };
  };
  try {
    await measure(name, () => upload(source, "current"));
    for (const image of imagesOf("current")) await expectSameTree(source, image);
    const bytes = readdirSync(source).reduce((sum, file) => sum + statSync(join(source, file)).size, 0) / 2;
    const large = makeLargeFile(cluster.path("large"), bytes, 1);
    const small = makeLargeFile(cluster.path("small"), URGENT_BYTES, 2);
    const halfMs = (bytes * 8_000) / LINK_BITS_PER_SECOND / 2;
    const [urgent] = await Promise.all([
      pause(halfMs).then(() => upload(small, "urgent")),
      upload(large, "large"),
    ]);
    urgentSeconds[name] = urgent.seconds;
  } finally {
    await cluster.close();
    rmSync(join(directory, "ours"), { recursive: true });
  }
}

await measureCiruela(CIRUELA_TOOL, null);
if (baselineCheckout !== undefined) await measureCiruela(BASELINE_CHECKOUT, baselineCheckout);
if (isProgramOnPath("aria2c")) await measure("aria2c", distributeWithTorrent);
if (isProgramOnPath("rsync")) await measure("8 x rsync -a", distributeWithRsync);
writeFileSync(
  resultFile,
  JSON.stringify({ hasDelay: network.hasDelay, tools, urgentSeconds } satisfies LinkRoundResult),
);
process.exit(0);
