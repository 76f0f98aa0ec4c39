/** Benchmarks uploading one large file to one server, compared with hashing it and copying it locally. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { BenchCluster } from "../harness/cluster.ts";
import { runMeasured } from "../harness/process-usage.ts";
import {
  allProcessorSeconds,
  BASELINE_CHECKOUT,
  costFromUsage,
  CostsByTool,
  type BenchmarkGroup,
  memoryCheck,
  CIRUELA_TOOL,
  type BenchmarkContext,
  type BenchmarkResult,
} from "../results.ts";
import { measureCopy, COPY_TOOLS, CP, isInstalled } from "../harness/copy-tools.ts";
import { expectSameTree, makeLargeFile, flushAndWarmCache } from "../harness/source-trees.ts";
import { measureOtherCheckout } from "./small-file-copy.ts";

const BYTES = 1024 * 1024 * 1024;
const B2SUM = "b2sum -l 256";
const TITLE = "one file of 1024 MiB";

export const largeFileBenchmark: BenchmarkGroup = { rows: { large: TITLE }, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const costs = new CostsByTool();
  const source = makeLargeFile(join(context.directory, "source"), Math.ceil(BYTES / context.scale));
  for (const round of context.rounds()) {
    const roundDirectory = join(context.directory, `round-${round}`);
    if (isInstalled({ program: "b2sum" })) {
      await flushAndWarmCache(source);
      costs.add(B2SUM, costFromUsage(await runMeasured(["b2sum", "-l", "256", join(source, "large")])));
    }
    for (const tool of COPY_TOOLS.filter(isInstalled)) {
      const target = join(roundDirectory, tool.name.replaceAll(" ", ""));
      costs.add(tool.name, await measureCopy(tool, source, target));
      if (round === 0) await expectSameTree(source, target);
    }
    if (context.baselineCheckout !== null)
      costs.add(
        BASELINE_CHECKOUT,
        await measureOtherCheckout(context.baselineCheckout, source, roundDirectory),
      );
    const cluster = await BenchCluster.open(join(roundDirectory, "cluster"), 1);
    try {
      await flushAndWarmCache(source);
      costs.add(CIRUELA_TOOL, await cluster.replace(source, "current"));
      if (round === 0) await expectSameTree(source, cluster.imageOf(1, "current"));
    } finally {
      await cluster.close();
    }
    rmSync(roundDirectory, { recursive: true }); // Deleting so few files does not slow down later rounds.
  }
  const values = costs.compareByRound(
    CIRUELA_TOOL,
    BASELINE_CHECKOUT,
    (a, b) => allProcessorSeconds(a) / allProcessorSeconds(b),
  );
  const relative = { what: `CPU time / ${BASELINE_CHECKOUT}`, unit: "x", most: 0.9, values } as const;
  return [
    {
      id: "large",
      title: TITLE,
      costs,
      checks: [
        {
          what: `client CPU time / \`${B2SUM}\``,
          unit: "x",
          most: 3,
          values: costs.compareByRound(
            CIRUELA_TOOL,
            B2SUM,
            (a, b) => a.processorSeconds / b.processorSeconds,
          ),
        },
        {
          what: `server CPU time / \`${B2SUM}\``,
          unit: "x",
          most: 3,
          values: costs.compareByRound(
            CIRUELA_TOOL,
            B2SUM,
            (a, b) => (a.servers?.processorSeconds ?? 0) / b.processorSeconds,
          ),
        },
        {
          what: `time / (\`${CP.name}\` + \`sync -f\`)`,
          unit: "x",
          most: 4,
          values: costs.compareByRound(CIRUELA_TOOL, CP.name, (a, b) => a.seconds / b.durableSeconds),
        },
        ...(values.length === 0 ? [] : [relative]),
        memoryCheck(costs),
      ],
    },
  ];
}
