/**
 * Benchmarks the cost of unchanged files in deployments that cannot use a spare tree: images with few entries,
 * append-only directories, the first deployment after a restart, and deployments in quick succession.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../support/rig/child-processes.ts";
import { BenchCluster } from "../harness/cluster.ts";
import { isInstalled, RSYNC, rsyncLinkDestTool } from "../harness/copy-tools.ts";
import { bytesReadBy, runMeasured } from "../harness/process-usage.ts";
import { expectSameTree, seededRandomBytes } from "../harness/source-trees.ts";
import {
  allProcessorSeconds,
  type BenchmarkContext,
  type BenchmarkGroup,
  type BenchmarkResult,
  CIRUELA_TOOL,
  CostsByTool,
  costFromUsage,
  type RunCost,
  sumCosts,
  type TargetCheck,
} from "../results.ts";

const FILES_PER_DIRECTORY = 100;
const BURST_DEPLOYMENTS = 5;
/** The client caches a file's digest only once the file is two seconds old. */
const DIGEST_CACHE_AGE_MS = 2_100;
const LINKING = rsyncLinkDestTool("").name;
const ROWS = {
  "reads-few": "1 of 800 files of 64 KiB changed",
  "reads-append": "1 of 800 files of 64 KiB changed, append-only",
  "reads-restart": "1 of 20000 files of 4 KiB changed, after a restart",
  burst: `1 of 20000 files of 4 KiB changed, ${BURST_DEPLOYMENTS} times back to back`,
} as const;
type RowId = keyof typeof ROWS;

export const unchangedFilesBenchmarks: BenchmarkGroup = { rows: ROWS, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const rows: BenchmarkResult[] = [];
  for (const id of Object.keys(ROWS) as RowId[]) {
    if (!context.isSelected(id)) continue;
    const [files, bytes] = id === "reads-few" || id === "reads-append" ? [800, 65_536] : [20_000, 4_096];
    const source = createChangingSource(join(context.directory, id, "source"), files / context.scale, bytes);
    rows.push(id === "burst" ? await measureBurst(context, source) : await measureReads(context, id, source));
  }
  return rows;
}

export type ChangingSource = { readonly directory: string; readonly bytes: number; changeOneFile(): void };

export function createChangingSource(directory: string, files: number, fileBytes: number): ChangingSource {
  let version = 0;
  function write(file: number): void {
    const parent = join(directory, `d${Math.floor(file / FILES_PER_DIRECTORY)}`);
    if (file % FILES_PER_DIRECTORY === 0) mkdirSync(parent, { recursive: true });
    writeFileSync(join(parent, `f${file}`), seededRandomBytes(fileBytes, file + version * 1_000_003));
  }
  for (let file = 0; file < files; file++) write(file);
  return { directory, bytes: files * fileBytes, changeOneFile: () => write((++version * 7_919) % files) };
}

/** Counts every byte that the server process reads during a deployment, including indexes and network traffic. */
async function measureReads(
  context: BenchmarkContext,
  id: RowId,
  source: ChangingSource,
): Promise<BenchmarkResult> {
  const appendOnly = id === "reads-append";
  const cluster = await BenchCluster.open(join(context.directory, id, "cluster"), 1, { appendOnly });
  const costs = new CostsByTool();
  const values: number[] = [];
  let version = 0;
  const name = (): string => (appendOnly ? `v${version}` : "current");
  const deploy = (): Promise<RunCost> =>
    appendOnly ? cluster.append(source.directory, name()) : cluster.replace(source.directory, name());
  try {
    await deploy();
    for (const _ of context.rounds()) {
      if (id === "reads-restart") {
        await waitUntilIdle(cluster);
        await cluster.stop(1);
        await cluster.start(1);
        await waitUntilIdle(cluster);
      }
      source.changeOneFile();
      version += 1;
      const before = bytesReadBy(cluster.pidOf(1));
      costs.add(CIRUELA_TOOL, await deploy());
      values.push((bytesReadBy(cluster.pidOf(1)) - before) / source.bytes);
    }
    await expectSameTree(source.directory, cluster.imageOf(1, name()));
  } finally {
    await cluster.close();
  }
  const reads: TargetCheck = {
    what: "bytes that the server reads / image size",
    unit: "x",
    most: 0.1,
    values,
  };
  return { id, title: ROWS[id], costs, checks: [reads, serverMemoryCheck(costs)] };
}

/** Waits until the server has deleted the trees that the previous process left behind. */
async function waitUntilIdle(cluster: BenchCluster): Promise<void> {
  for (let before = -1; cluster.processorSeconds() - before > 0.02; await pause(1_000))
    before = cluster.processorSeconds();
}

/** Each round starts a new server with default options, so that no replaced tree expires and becomes a spare tree. */
async function measureBurst(context: BenchmarkContext, source: ChangingSource): Promise<BenchmarkResult> {
  const costs = new CostsByTool();
  await pause(DIGEST_CACHE_AGE_MS);
  for (const round of context.rounds()) {
    const directory = join(context.directory, "burst", `round-${round}`);
    const cluster = await BenchCluster.open(join(directory, "cluster"), 1);
    const copyOf = (version: number): string => join(directory, `rsync-${version}`);
    const ours: RunCost[] = [];
    const theirs: RunCost[] = [];
    try {
      if (isInstalled(RSYNC)) await runMeasured(RSYNC.command(source.directory, copyOf(0)));
      await cluster.replace(source.directory, "current");
      for (let version = 1; version <= BURST_DEPLOYMENTS; version++) {
        source.changeOneFile();
        ours.push(await cluster.replace(source.directory, "current"));
        const linking = rsyncLinkDestTool(copyOf(version - 1)).command(source.directory, copyOf(version));
        if (isInstalled(RSYNC)) theirs.push(costFromUsage(await runMeasured(linking)));
      }
      await expectSameTree(source.directory, cluster.imageOf(1, "current"));
    } finally {
      await cluster.close();
    }
    costs.add(CIRUELA_TOOL, sumCosts(ours));
    if (theirs.length > 0) costs.add(LINKING, { ...sumCosts(theirs), servers: null });
  }
  const values = costs.compareByRound(
    CIRUELA_TOOL,
    LINKING,
    (a, b) => allProcessorSeconds(a) / b.processorSeconds,
  );
  const cpu: TargetCheck = { what: `CPU time / \`${LINKING}\``, unit: "x", most: 0.6, values };
  return { id: "burst", title: ROWS.burst, costs, checks: [cpu, serverMemoryCheck(costs)] };
}

function serverMemoryCheck(costs: CostsByTool): TargetCheck {
  const values = costs.of(CIRUELA_TOOL).map((cost) => cost.servers?.peakMiB ?? 0);
  return { what: "peak memory of the server", unit: "MiB", most: 200, values };
}
