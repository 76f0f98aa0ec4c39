/** Benchmarks the first copy of a very large file with each block size, beside its floor and rsync. It keeps two copies at a time. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { BenchCluster } from "../harness/cluster.ts";
import { isInstalled, measureCopy, RSYNC } from "../harness/copy-tools.ts";
import { expectSameTree, flushAndWarmCache, makeLargeFile } from "../harness/source-trees.ts";
import { measureHashing, measureLoopbackCopy } from "../harness/transfer-floor.ts";
import {
  type BenchmarkContext,
  type BenchmarkGroup,
  type BenchmarkResult,
  costFromUsage,
  CostsByTool,
  type TargetCheck,
} from "../results.ts";

const MIB = 1024 * 1024;
const DEFAULT_MIB = 4096;
const TITLE = "first copy of a model with each block size";
const FLOOR = "floor";
/** The targets apply to large blocks. Small blocks are measured for comparison. */
const SIZES = [
  { size: "1MiB", floorRatioMax: 1.25, mainSecondsMax: 0.4 },
  { size: "32KiB", floorRatioMax: null, mainSecondsMax: null },
] as const;

export const blockSizeBenchmark: BenchmarkGroup = { rows: { model: TITLE }, isOptional: true, measure };

const toolOf = (size: string): string => `ciruela, ${size}`;

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const bytes = Math.ceil(((context.megabytes ?? DEFAULT_MIB) * MIB) / context.scale);
  const source = makeLargeFile(join(context.directory, "current"), bytes);
  const [file, copy] = [join(source, "large"), join(context.directory, "copy")];
  const costs = new CostsByTool();
  const mainSeconds = SIZES.map((): number[] => []);
  for (const round of context.rounds()) {
    await flushAndWarmCache(source);
    const seconds =
      (await measureHashing(file)) + (await measureLoopbackCopy(file, copy)) + (await measureHashing(file));
    costs.add(FLOOR, costFromUsage({ seconds, processorSeconds: Number.NaN, peakMiB: Number.NaN }));
    if (isInstalled(RSYNC)) costs.add(RSYNC.name, await measureCopy(RSYNC, source, copy));
    for (const [at, { size }] of SIZES.entries()) {
      rmSync(copy, { recursive: true, force: true });
      const cluster = await BenchCluster.open(copy, 1);
      try {
        await flushAndWarmCache(source);
        const before = cluster.mainThreadSeconds();
        costs.add(toolOf(size), await cluster.replaceAll([source], "--block-size", size));
        mainSeconds[at]?.push((cluster.mainThreadSeconds() - before) / (bytes / (1024 * MIB)));
        if (round === 0) await expectSameTree(source, cluster.imageOf(1, "current"));
      } finally {
        await cluster.close();
      }
    }
    rmSync(copy, { recursive: true });
  }
  const checks = SIZES.flatMap(({ size, floorRatioMax, mainSecondsMax }, at): TargetCheck[] => {
    const ratio = (peer: string, most: number | null): TargetCheck => ({
      what: `${size}: time / ${peer}`,
      unit: "x",
      most,
      values: costs.compareByRound(toolOf(size), peer, (a, b) => a.seconds / b.durableSeconds),
    });
    return [
      ratio(FLOOR, floorRatioMax),
      ratio(RSYNC.name, null),
      {
        what: `${size}: server's main thread for each GiB`,
        unit: "s",
        most: mainSecondsMax,
        values: mainSeconds[at] ?? [],
      },
    ];
  });
  return [{ id: "model", title: TITLE, costs, checks }];
}
