/** Checks that CPU time grows linearly when one client uploads to several servers on the same machine. */
import { join } from "node:path";
import { BenchCluster } from "../harness/cluster.ts";
import {
  allProcessorSeconds,
  CostsByTool,
  type BenchmarkGroup,
  memoryCheck,
  type BenchmarkContext,
  type BenchmarkResult,
} from "../results.ts";
import { expectSameTree, makeSmallFiles, flushAndWarmCache } from "../harness/source-trees.ts";

const FILES = 20_000;
const ROWS = {
  "servers-3": "20000 files of 4 KiB to 3 servers of one machine",
  "servers-8": "20000 files of 4 KiB to 8 servers of one machine",
} as const;
const COUNTS = [
  ["servers-3", 3],
  ["servers-8", 8],
] as const;

export const serverCountBenchmarks: BenchmarkGroup = { rows: ROWS, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const source = makeSmallFiles(join(context.directory, "source"), FILES / context.scale);
  const rows = COUNTS.filter(([id]) => context.isSelected(id)).map(([id, count]) => ({
    id,
    count,
    costs: new CostsByTool(),
  }));
  for (const round of context.rounds()) {
    const roundDirectory = join(context.directory, `round-${round}`);
    const one = await upload(source, join(roundDirectory, "1"), 1, round === 0);
    for (const { count, costs } of rows) {
      costs.add(nameOf(1), one);
      costs.add(nameOf(count), await upload(source, join(roundDirectory, String(count)), count, round === 0));
    }
  }
  return rows.map(({ id, count, costs }) => ({
    id,
    title: ROWS[id],
    costs,
    checks: [
      {
        what: `CPU time / (client + ${count} x server, of an upload to one)`,
        unit: "x",
        most: 1.3,
        values: costs.compareByRound(
          nameOf(count),
          nameOf(1),
          (all, one) =>
            allProcessorSeconds(all) / (one.processorSeconds + count * (one.servers?.processorSeconds ?? 0)),
        ),
      },
      memoryCheck(costs, [nameOf(count)]),
    ],
  }));
}

async function upload(
  source: string,
  directory: string,
  count: number,
  verifyCopies: boolean,
): ReturnType<BenchCluster["replace"]> {
  const cluster = await BenchCluster.open(directory, count);
  try {
    await flushAndWarmCache(source);
    const cost = await cluster.replace(source, "current");
    if (verifyCopies)
      for (let server = 1; server <= count; server++)
        await expectSameTree(source, cluster.imageOf(server, "current"));
    return cost;
  } finally {
    await cluster.close();
  }
}

function nameOf(servers: number): string {
  return `ciruela sync, ${servers} ${servers === 1 ? "server" : "servers"}`;
}
