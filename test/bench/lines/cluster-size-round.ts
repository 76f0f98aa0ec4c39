/**
 * Measures one cluster size for `rows/cluster-size-scaling.ts` in its own namespaces, like `inside.ts`. Linux kills the
 * busy loops when this process exits.
 *
 *   cluster-size-round.ts RESULT DIRECTORY SERVERS BUSY_LOOPS BEFORE AFTER
 */
import { execFileSync, spawn } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { BenchCluster } from "../harness/cluster.ts";
import { isProgramOnPath, processorSecondsOf, runMeasured } from "../harness/process-usage.ts";
import { expectSameTree } from "../harness/source-trees.ts";
import { costFromUsage, type RunCost } from "../results.ts";
import { createUnlimitedNetwork, trafficOf } from "./rate-limited-network.ts";
import { distributeWithRsync } from "./rsync-baseline.ts";

export type SiteOperation = "first copy" | "update";
export type Operation = SiteOperation | "small file" | "edit" | "status";

/** The cost of one command. Traffic includes headers and gossip. */
export type OperationCost = {
  readonly cost: RunCost;
  readonly meanServerMs: number;
  readonly busiestServerMs: number;
  readonly meanReceivedKB: number;
  readonly clientSentKB: number;
  readonly clientReceivedKB: number;
};

export type ClusterSizeResult = {
  readonly ciruela: Readonly<Record<Operation, OperationCost>>;
  /** Empty if rsync is not installed. */
  readonly rsync: Partial<Record<SiteOperation, Pick<OperationCost, "cost" | "clientSentKB">>>;
};

const NETNS_DIRECTORY = "/run/netns";
/** A small file is deployed this often and averaged, because Linux counts CPU time in ticks of 10 ms. */
const SMALL_DEPLOYMENTS = 3;

const [resultFile = "", directory = "", count = "", busyLoops = "", before = "", after = ""] =
  process.argv.slice(2);
mkdirSync(NETNS_DIRECTORY, { recursive: true });
execFileSync("mount", ["-t", "tmpfs", "lines", NETNS_DIRECTORY]);
const servers = Array.from({ length: Number(count) }, (_, at) => at + 1);
const network = createUnlimitedNetwork(servers.length);
const cluster = await BenchCluster.open(directory, servers.length, { network });
const flags = cluster.path("flags");

function readCounters() {
  return {
    seconds: servers.map((each) => processorSecondsOf(cluster.pidOf(each))),
    received: servers.reduce((sum, each) => sum + trafficOf(each).received, 0),
    client: trafficOf(0),
  };
}

/** Runs the client against the first server, and returns the mean cost of a run. `prepare` precedes each run. */
async function measure(
  args: readonly string[],
  runs = 1,
  prepare = (_run: number): void => {},
): Promise<OperationCost> {
  const [command, environment] = cluster.client(...args);
  const usage = { seconds: 0, processorSeconds: 0, peakMiB: 0 };
  const start = readCounters();
  for (let run = 0; run < runs; run++) {
    prepare(run);
    const own = await runMeasured(command, { ...environment, CIRUELA_EDITOR: cluster.path("editor") });
    usage.seconds += own.seconds / runs;
    usage.processorSeconds += own.processorSeconds / runs;
    usage.peakMiB = Math.max(usage.peakMiB, own.peakMiB);
  }
  const end = readCounters();
  const seconds = end.seconds.map((each, at) => (each - (start.seconds[at] ?? 0)) / runs);
  const processorSeconds = seconds.reduce((sum, each) => sum + each);
  const peakMiB = Math.max(...servers.map((each) => cluster.memoryMiBOf(each, "VmHWM")));
  return {
    cost: { ...costFromUsage(usage), servers: { processorSeconds, peakMiB } },
    meanServerMs: (1_000 * processorSeconds) / servers.length,
    busiestServerMs: 1_000 * Math.max(...seconds),
    meanReceivedKB: (end.received - start.received) / servers.length / runs / 1_000,
    clientSentKB: (end.client.sent - start.client.sent) / runs / 1_000,
    clientReceivedKB: (end.client.received - start.client.received) / runs / 1_000,
  };
}

async function expectEverywhere(source: string, name: string): Promise<void> {
  for (const server of servers) await expectSameTree(source, cluster.imageOf(server, name));
}

async function measureCiruela(): Promise<ClusterSizeResult["ciruela"]> {
  const signed = ["-i", cluster.key.file, "--confirm", "all"];
  const writeFlags = (value: number | string): void => writeFileSync(join(flags, "flags.json"), `${value}\n`);
  async function deploy(source: string, name: string, runs?: number, prepare?: (run: number) => void) {
    const cost = await measure(["sync", ...signed, "--replace", `${source}:/site/${name}`], runs, prepare);
    await expectEverywhere(source, name);
    return cost;
  }
  mkdirSync(flags);
  writeFlags("null");
  await deploy(flags, "flags"); // Warms up the servers.
  const small = await deploy(flags, "flags", SMALL_DEPLOYMENTS, writeFlags);
  writeFileSync(cluster.path("editor"), '#!/bin/sh\necho true >"$1"\n', { mode: 0o755 });
  const edit = await measure(["edit", ...signed, "--yes", "-d", "/site/flags", "-f", "/flags.json"]);
  writeFlags("true");
  await expectEverywhere(flags, "flags");
  return {
    "small file": small,
    edit,
    status: await measure(["status", "-i", cluster.key.file]),
    "first copy": await deploy(before, "docs"),
    update: await deploy(after, "docs"),
  };
}

async function measureRsync(source: string): Promise<Pick<OperationCost, "cost" | "clientSentKB">> {
  const copies = join(directory, "rsync");
  const sentBefore = trafficOf(0).sent;
  const usage = await distributeWithRsync({ network, source, directory: copies, servers }, "-az");
  const durableSeconds = usage.seconds + (await runMeasured(["sync", "-f", copies])).seconds;
  for (const server of servers) await expectSameTree(source, join(copies, `server-${server}`));
  return {
    cost: { ...costFromUsage(usage), durableSeconds },
    clientSentKB: (trafficOf(0).sent - sentBefore) / 1_000,
  };
}

for (let loop = 0; loop < Number(busyLoops); loop++)
  spawn("sh", ["-c", "while :; do :; done"], { stdio: "ignore", detached: true }).unref();
// Stop the servers first, so that their idle CPU time does not slow rsync down.
const ciruela = await measureCiruela().finally(() => cluster.close());
const rsync = isProgramOnPath("rsync")
  ? { "first copy": await measureRsync(before), update: await measureRsync(after) }
  : {};
writeFileSync(resultFile, JSON.stringify({ ciruela, rsync } satisfies ClusterSizeResult));
rmSync(directory, { recursive: true });
process.exit(0);
