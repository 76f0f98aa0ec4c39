/**
 * Benchmarks the overhead of TLS and encrypted gossip by running the same workload in an open and in a closed cluster.
 */
import { join } from "node:path";
import { pause } from "../../support/rig/child-processes.ts";
import { BenchCluster } from "../harness/cluster.ts";
import {
  allProcessorSeconds,
  CostsByTool,
  type BenchmarkGroup,
  memoryCheck,
  type BenchmarkContext,
  type BenchmarkResult,
} from "../results.ts";
import { expectSameTree, makeLargeFile, makeSmallFiles, flushAndWarmCache } from "../harness/source-trees.ts";

const LARGE_BYTES = 1024 * 1024 * 1024;
const SMALL_FILES = 20_000;
const IDLE_MS = 30_000;
const IDLE_SERVERS = 3;
const [OPEN, CLOSED] = ["ciruela sync, open", "ciruela sync, closed"];
const ROWS = {
  "closed-large": "1024 MiB to a closed server",
  "closed-small": "20000 files of 4 KiB to a closed server",
  "closed-idle": "3 idle closed servers",
} as const;

export const closedModeBenchmarks: BenchmarkGroup = { rows: ROWS, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const rows: BenchmarkResult[] = [];
  if (context.isSelected("closed-large")) {
    const source = makeLargeFile(join(context.directory, "large"), Math.ceil(LARGE_BYTES / context.scale));
    rows.push(await measureUploads("closed-large", source, context));
  }
  if (context.isSelected("closed-small")) {
    const source = makeSmallFiles(join(context.directory, "small"), SMALL_FILES / context.scale);
    rows.push(await measureUploads("closed-small", source, context));
  }
  if (context.isSelected("closed-idle")) rows.push(await measureIdle(context));
  return rows;
}

async function measureUploads(
  id: Exclude<keyof typeof ROWS, "closed-idle">,
  source: string,
  context: BenchmarkContext,
): Promise<BenchmarkResult> {
  const costs = new CostsByTool();
  for (const round of context.rounds())
    for (const tool of toolOrder(round)) {
      const directory = join(context.directory, `${id}-${round}-${tool === CLOSED ? "closed" : "open"}`);
      const cluster = await BenchCluster.open(directory, 1, { isClosed: tool === CLOSED });
      try {
        await flushAndWarmCache(source);
        costs.add(tool, await cluster.replace(source, "current"));
        if (round === 0) await expectSameTree(source, cluster.imageOf(1, "current"));
      } finally {
        await cluster.close();
      }
    }
  const values = costs.compareByRound(
    CLOSED,
    OPEN,
    (a, b) => allProcessorSeconds(a) / allProcessorSeconds(b),
  );
  return {
    id,
    title: ROWS[id],
    costs,
    checks: [
      { what: "CPU time / that of an open server", unit: "x", most: 1.25, values },
      memoryCheck(costs, [OPEN, CLOSED]),
    ],
  };
}

/**
 * Alternates which cluster goes first, because the first upload of a round runs under different conditions from the
 * second.
 */
function toolOrder(round: number): readonly string[] {
  return round % 2 === 0 ? [OPEN, CLOSED] : [CLOSED, OPEN];
}

/** Compares the CPU time of an open and a closed cluster that are idle during the same period. */
async function measureIdle(context: BenchmarkContext): Promise<BenchmarkResult> {
  const values: number[] = [];
  const clusters: BenchCluster[] = [];
  try {
    for (const isClosed of [false, true])
      clusters.push(
        await BenchCluster.open(join(context.directory, `idle-${isClosed}`), IDLE_SERVERS, { isClosed }),
      );
    for (const _ of context.rounds()) {
      const before = clusters.map((each) => each.processorSeconds());
      await pause(IDLE_MS / context.scale);
      const [open = Number.NaN, closed = Number.NaN] = clusters.map(
        (each, at) => each.processorSeconds() - (before[at] ?? 0),
      );
      values.push(closed / open);
    }
  } finally {
    for (const each of clusters) await each.close();
  }
  const label = "CPU time / that of an open cluster";
  return {
    id: "closed-idle",
    title: ROWS["closed-idle"],
    costs: new CostsByTool(),
    checks: [{ what: label, unit: "x", most: 1.2, values }],
  };
}
