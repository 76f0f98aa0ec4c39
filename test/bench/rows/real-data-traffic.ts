/**
 * Benchmarks the network traffic of a first deployment and of an update of real data, compared with `rsync -az`. Both
 * tools connect through a relay that counts the bytes in both directions and limits the link to 50 Mbit/s.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../support/rig/child-processes.ts";
import { freePort } from "../../support/rig/test-network.ts";
import { type CountingRelay, openCountingRelay } from "../harness/byte-counting-relay.ts";
import { BenchCluster } from "../harness/cluster.ts";
import { isInstalled } from "../harness/copy-tools.ts";
import { runMeasured } from "../harness/process-usage.ts";
import { createVersions, REAL_WORKLOADS, type RealWorkload } from "../harness/real-workloads.ts";
import { expectSameTree } from "../harness/source-trees.ts";
import {
  type BenchmarkContext,
  type BenchmarkGroup,
  type BenchmarkResult,
  CIRUELA_TOOL,
  costFromUsage,
  CostsByTool,
  type RunCost,
  type TargetCheck,
} from "../results.ts";

const RSYNC = "rsync -az";
const SERVER_ADDRESS = "127.0.0.1";
const RELAY_ADDRESS = "127.0.0.200";
const LINK_BYTES_PER_SECOND = 50_000_000 / 8;
/** The two deployments of a workload, each with the target for its traffic relative to rsync's. */
const STEPS = [
  { name: "first deployment", ratioMax: 1.25 },
  { name: "update", ratioMax: 1.5 },
] as const;

type Deployment = { readonly kB: number; readonly cost: RunCost };

/** One group per workload, so that a package that cannot be downloaded fails only its own row. */
export const realDataBenchmarks: readonly BenchmarkGroup[] = Object.entries(REAL_WORKLOADS).map(
  ([name, workload]) => ({
    rows: { [`traffic-${name}`]: `traffic: ${workload.title}` },
    isOptional: true,
    measure: async (context) => [await measure(`traffic-${name}`, workload, context)],
  }),
);

async function measure(
  id: string,
  workload: RealWorkload,
  context: BenchmarkContext,
): Promise<BenchmarkResult> {
  const versions = createVersions(workload, context.directory);
  const ours: (readonly Deployment[])[] = [];
  const theirs: (readonly Deployment[])[] = [];
  for (const round of context.rounds()) {
    const directory = join(context.directory, `round-${round}`);
    ours.push(await deployWithCiruela(versions, join(directory, "cluster")));
    if (isInstalled({ program: "rsync" }))
      theirs.push(await deployWithRsync(versions, join(directory, "rsync")));
    rmSync(directory, { recursive: true });
  }
  const costs = new CostsByTool();
  const checks = STEPS.flatMap(({ name, ratioMax }, step): TargetCheck[] => {
    const [own, other] = [
      ours.flatMap((round) => round[step] ?? []),
      theirs.flatMap((round) => round[step] ?? []),
    ];
    for (const { cost } of own) costs.add(`${CIRUELA_TOOL}, ${name}`, cost);
    for (const { cost } of other) costs.add(`${RSYNC}, ${name}`, cost);
    const ratios = other.map(({ kB }, round) => (own[round]?.kB ?? Number.NaN) / kB);
    return [
      { what: `${name}: bytes`, unit: "kB", most: null, values: own.map(({ kB }) => kB) },
      { what: `${name}: bytes of \`${RSYNC}\``, unit: "kB", most: null, values: other.map(({ kB }) => kB) },
      { what: `${name}: bytes / \`${RSYNC}\``, unit: "x", most: ratioMax, values: ratios },
    ];
  });
  return { id, title: `traffic: ${workload.title}`, costs, checks };
}

async function deployWithCiruela(
  versions: readonly string[],
  directory: string,
): Promise<readonly Deployment[]> {
  const cluster = await BenchCluster.open(directory, 1);
  try {
    return await deployEach(versions, cluster.port, cluster.imageOf(1, "current"), (source) =>
      cluster.replace(source, "current", [RELAY_ADDRESS]),
    );
  } finally {
    await cluster.close();
  }
}

async function deployWithRsync(
  versions: readonly string[],
  directory: string,
): Promise<readonly Deployment[]> {
  const [copy, config] = [join(directory, "copy"), join(directory, "rsyncd.conf")];
  mkdirSync(copy, { recursive: true });
  const asRoot = process.getuid?.() === 0 ? "uid = 0\ngid = 0\n" : "";
  writeFileSync(
    config,
    `use chroot = no\nreverse lookup = no\n${asRoot}[copy]\npath = ${copy}\nread only = no\n`,
  );
  const port = await freePort("0.0.0.0");
  const options = [
    `--config=${config}`,
    `--address=${SERVER_ADDRESS}`,
    `--port=${port}`,
    `--log-file=${directory}/log`,
  ];
  const daemon = spawn("rsync", ["--daemon", "--no-detach", ...options], { stdio: "ignore" });
  const exited = once(daemon, "exit");
  try {
    await until("the rsync daemon listens", () =>
      runMeasured(["rsync", `rsync://${SERVER_ADDRESS}:${port}/`]).then(
        () => true,
        () => false,
      ),
    );
    const target = `rsync://${RELAY_ADDRESS}:${port}/copy/`;
    return await deployEach(versions, port, copy, async (source) =>
      costFromUsage(await runMeasured(["rsync", "-az", "--delete", `${source}/`, target])),
    );
  } finally {
    daemon.kill();
    await exited;
  }
}

/** Deploys the versions in turn through a relay to `port`, and checks after each that `copy` equals it. */
async function deployEach(
  versions: readonly string[],
  port: number,
  copy: string,
  deploy: (source: string) => Promise<RunCost>,
): Promise<readonly Deployment[]> {
  const relay = await openCountingRelay(RELAY_ADDRESS, port, SERVER_ADDRESS, port, LINK_BYTES_PER_SECOND);
  const deployments: Deployment[] = [];
  try {
    for (const source of versions) {
      const before = bytesThrough(relay);
      const cost = await deploy(source);
      deployments.push({ kB: (bytesThrough(relay) - before) / 1000, cost });
      await expectSameTree(source, copy);
    }
    return deployments;
  } finally {
    relay.close();
  }
}

function bytesThrough({ counted }: CountingRelay): number {
  return counted.sent + counted.received;
}
