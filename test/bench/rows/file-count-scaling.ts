/** Checks that the cost per file stays constant when an upload has ten times as many small files. */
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

const FEW = 20_000;
const MANY = 200_000;
const TITLE = "200000 files of 4 KiB, first copy";

export const fileCountBenchmark: BenchmarkGroup = { rows: { many: TITLE }, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const costs = new CostsByTool();
  const sizes = [FEW, MANY].map((files) => ({
    name: `ciruela sync, ${files} files`,
    source: makeSmallFiles(join(context.directory, `source-${files}`), files / context.scale),
  }));
  for (const round of context.rounds())
    for (const { name, source } of sizes) {
      const cluster = await BenchCluster.open(
        join(context.directory, `round-${round}`, name.replaceAll(" ", "-")),
        1,
      );
      try {
        await flushAndWarmCache(source);
        costs.add(name, await cluster.replace(source, "current"));
        if (round === 0) await expectSameTree(source, cluster.imageOf(1, "current"));
      } finally {
        await cluster.close();
      }
    }
  const [few, many] = sizes.map(({ name }) => name) as [string, string];
  return [
    {
      id: "many",
      title: TITLE,
      costs,
      checks: [
        {
          what: "CPU time / that of 20000 files",
          unit: "x",
          most: 11,
          values: costs.compareByRound(many, few, (a, b) => allProcessorSeconds(a) / allProcessorSeconds(b)),
        },
        {
          what: "time / that of 20000 files",
          unit: "x",
          most: 11,
          values: costs.compareByRound(many, few, (a, b) => a.seconds / b.seconds),
        },
        memoryCheck(costs, [few, many]),
      ],
    },
  ];
}
