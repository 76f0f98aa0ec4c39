/**
 * Benchmarks copying many small files to one server: the first copy, and an update after 1 % of the files have changed.
 */
import { join } from "node:path";
import { BenchCluster } from "../harness/cluster.ts";
import {
  allProcessorSeconds,
  BASELINE_CHECKOUT,
  CostsByTool,
  type BenchmarkGroup,
  memoryCheck,
  CIRUELA_TOOL,
  type BenchmarkContext,
  type BenchmarkResult,
  type RunCost,
} from "../results.ts";
import {
  measureCopy,
  COPY_TOOLS,
  isInstalled,
  rsyncLinkDestTool,
  RSYNC,
  RSYNC_FSYNC,
} from "../harness/copy-tools.ts";
import {
  changeSmallFiles,
  expectSameTree,
  makeSmallFiles,
  flushAndWarmCache,
} from "../harness/source-trees.ts";

const FILES = 20_000;
const IN_PLACE = "rsync -a, in place";
const ROWS = {
  first: "20000 files of 4 KiB, first copy",
  changed: "20000 files of 4 KiB, 1 % changed",
} as const;

export const smallFileCopyBenchmarks: BenchmarkGroup = { rows: ROWS, measure };

/**
 * Each round uses fresh targets and a fresh cluster. Otherwise the server would hard-link content that it already has,
 * and the client would reuse its cached digests.
 */
async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const files = FILES / context.scale;
  const source = makeSmallFiles(join(context.directory, "source"), files);
  const first = new CostsByTool();
  const changed = new CostsByTool();
  for (const round of context.rounds()) {
    const roundDirectory = join(context.directory, `round-${round}`);
    const targetOf = (tool: string): string => join(roundDirectory, tool.replaceAll(" ", ""));
    const check = async (target: string): Promise<void> => {
      if (round === 0) await expectSameTree(source, target);
    };
    for (const tool of COPY_TOOLS.filter(isInstalled)) {
      first.add(tool.name, await measureCopy(tool, source, targetOf(tool.name)));
      await check(targetOf(tool.name));
    }
    if (context.baselineCheckout !== null)
      first.add(
        BASELINE_CHECKOUT,
        await measureOtherCheckout(context.baselineCheckout, source, roundDirectory),
      );
    const cluster = await BenchCluster.open(join(roundDirectory, "cluster"), 1);
    try {
      await flushAndWarmCache(source);
      first.add(CIRUELA_TOOL, await cluster.replace(source, "current"));
      await check(cluster.imageOf(1, "current"));
      if (!context.isSelected("changed")) continue;
      changeSmallFiles(source, files, round + 1);
      if (isInstalled(RSYNC)) {
        const linking = rsyncLinkDestTool(targetOf(RSYNC.name));
        changed.add(linking.name, await measureCopy(linking, source, targetOf(linking.name)));
        await check(targetOf(linking.name));
        changed.add(IN_PLACE, await measureCopy(RSYNC, source, targetOf(RSYNC.name)));
        await check(targetOf(RSYNC.name));
      }
      await flushAndWarmCache(source);
      changed.add(CIRUELA_TOOL, await cluster.replace(source, "current"));
      await check(cluster.imageOf(1, "current"));
    } finally {
      await cluster.close();
    }
  }
  return [firstRow(first), changedRow(changed)];
}

export async function measureOtherCheckout(
  checkout: string,
  source: string,
  directory: string,
): Promise<RunCost> {
  const cluster = await BenchCluster.open(join(directory, "other-cluster"), 1, { checkout });
  try {
    await flushAndWarmCache(source);
    return await cluster.replace(source, "current");
  } finally {
    await cluster.close();
  }
}

function firstRow(costs: CostsByTool): BenchmarkResult {
  const { name } = RSYNC;
  const values = costs.compareByRound(
    CIRUELA_TOOL,
    BASELINE_CHECKOUT,
    (a, b) => allProcessorSeconds(a) / allProcessorSeconds(b),
  );
  const relative = { what: `CPU time / ${BASELINE_CHECKOUT}`, unit: "x", most: 0.8, values } as const;
  return {
    id: "first",
    title: ROWS.first,
    costs,
    checks: [
      {
        what: `CPU time / \`${name}\``,
        unit: "x",
        most: 1.2,
        values: costs.compareByRound(
          CIRUELA_TOOL,
          name,
          (a, b) => allProcessorSeconds(a) / b.processorSeconds,
        ),
      },
      {
        what: `time / (\`${name}\` + \`sync -f\`)`,
        unit: "x",
        most: 2,
        values: costs.compareByRound(CIRUELA_TOOL, name, (a, b) => a.seconds / b.durableSeconds),
      },
      {
        what: `time / \`${RSYNC_FSYNC.name}\``,
        unit: "x",
        most: 1,
        values: costs.compareByRound(CIRUELA_TOOL, RSYNC_FSYNC.name, (a, b) => a.seconds / b.seconds),
      },
      ...(values.length === 0 ? [] : [relative]),
      memoryCheck(costs),
    ],
  };
}

function changedRow(costs: CostsByTool): BenchmarkResult {
  const { name } = rsyncLinkDestTool("");
  return {
    id: "changed",
    title: ROWS.changed,
    costs,
    checks: [
      {
        what: `CPU time / \`${name}\``,
        unit: "x",
        most: 2,
        values: costs.compareByRound(
          CIRUELA_TOOL,
          name,
          (a, b) => allProcessorSeconds(a) / b.processorSeconds,
        ),
      },
      {
        what: `time / \`${name}\``,
        unit: "x",
        most: 2,
        values: costs.compareByRound(CIRUELA_TOOL, name, (a, b) => a.seconds / b.seconds),
      },
      memoryCheck(costs),
    ],
  };
}
