/** Benchmarks the memory of a server that receives a new version every two seconds for 20 minutes. */
import { join } from "node:path";
import { pause } from "../../support/rig/child-processes.ts";
import { BenchCluster } from "../harness/cluster.ts";
import { expectSameTree } from "../harness/source-trees.ts";
import {
  type BenchmarkContext,
  type BenchmarkGroup,
  type BenchmarkResult,
  CIRUELA_TOOL,
  CostsByTool,
} from "../results.ts";
import { createChangingSource } from "./unchanged-files.ts";

const FILES = 2_000;
const FILE_BYTES = 1_024;
const DEPLOYMENTS = 600;
const INTERVAL_MS = 2_000;
const ROWS = {
  steady: `${FILES} files deployed every 2 s for 20 minutes (runs only with --only steady)`,
} as const;

export const steadyDeploymentsBenchmark: BenchmarkGroup = { rows: ROWS, isOptional: true, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const source = createChangingSource(join(context.directory, "source"), FILES, FILE_BYTES);
  const cluster = await BenchCluster.open(join(context.directory, "cluster"), 1, {
    settings: "keep-versions: 2\n",
  });
  const costs = new CostsByTool();
  const resident: number[] = [];
  try {
    for (let count = 0; count < DEPLOYMENTS / context.scale; count++) {
      const interval = pause(INTERVAL_MS);
      source.changeOneFile();
      costs.add(CIRUELA_TOOL, await cluster.replace(source.directory, "current"));
      await interval;
      resident.push(cluster.memoryMiBOf(1, "VmRSS"));
    }
    await expectSameTree(source.directory, cluster.imageOf(1, "current"));
    const tenth = Math.ceil(resident.length / 10);
    const checks = [
      {
        what: "peak memory of the server",
        unit: "MiB",
        most: 160,
        values: [cluster.memoryMiBOf(1, "VmHWM")],
      },
      {
        what: "its memory in the first tenth of the run",
        unit: "MiB",
        most: null,
        values: resident.slice(0, tenth),
      },
      {
        what: "its memory in the last tenth of the run",
        unit: "MiB",
        most: null,
        values: resident.slice(-tenth),
      },
    ] as const;
    return [{ id: "steady", title: ROWS.steady, costs, checks }];
  } finally {
    await cluster.close();
  }
}
