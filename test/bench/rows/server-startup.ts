/** Benchmarks an empty server: the time from its start to its first response, and its memory usage when idle. */
import { join } from "node:path";
import { pause } from "../../support/rig/child-processes.ts";
import { BenchCluster } from "../harness/cluster.ts";
import { CostsByTool, type BenchmarkGroup, type BenchmarkContext, type BenchmarkResult } from "../results.ts";

const IDLE_MS = 10_000;
const ROWS = { start: "server startup until the first response", idle: "an idle server" } as const;

export const serverStartupBenchmarks: BenchmarkGroup = { rows: ROWS, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const seconds: number[] = [];
  const memory: number[] = [];
  const cluster = await BenchCluster.open(join(context.directory, "cluster"), 1);
  try {
    for (const _ of context.rounds()) {
      await cluster.stop(1, "SIGKILL");
      seconds.push(await cluster.start(1));
      if (!context.isSelected("idle")) continue;
      await pause(IDLE_MS);
      memory.push(cluster.memoryMiBOf(1, "VmRSS"));
    }
  } finally {
    await cluster.close();
  }
  return [
    {
      id: "start",
      title: ROWS.start,
      costs: new CostsByTool(),
      checks: [{ what: "time", unit: "s", most: 0.6, values: seconds }],
    },
    {
      id: "idle",
      title: ROWS.idle,
      costs: new CostsByTool(),
      checks: [{ what: `memory after ${IDLE_MS / 1_000} s`, unit: "MiB", most: 75, values: memory }],
    },
  ];
}
