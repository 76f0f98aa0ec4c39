/** Benchmarks a large file on an empty server, and then a second one that the server may compare with the first. */
import { randomBytes } from "node:crypto";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { BenchCluster } from "../harness/cluster.ts";
import { isInstalled, measureCopy, RSYNC_FSYNC } from "../harness/copy-tools.ts";
import { createVersions, LARGE_FILE_WORKLOADS } from "../harness/real-workloads.ts";
import { expectSameTree, flushAndWarmCache } from "../harness/source-trees.ts";
import {
  BASELINE_CHECKOUT,
  type BenchmarkContext,
  type BenchmarkGroup,
  CIRUELA_TOOL,
  CostsByTool,
  type TargetCheck,
} from "../results.ts";

const BYTES = 512 * 1024 * 1024;
const STEPS = [
  { name: "first", most: 1.1 },
  { name: "second", most: 1.2 },
] as const;

export const secondLargeFileBenchmarks: readonly BenchmarkGroup[] = [
  groupOf("pair-random", "two unrelated files of 512 MiB", ({ directory, scale }) =>
    STEPS.map(({ name }) => {
      mkdirSync(join(directory, name), { recursive: true });
      writeFileSync(join(directory, name, "large"), randomBytes(Math.ceil(BYTES / scale)));
      return join(directory, name);
    }),
  ),
  ...Object.entries(LARGE_FILE_WORKLOADS).map(([name, workload]) => ({
    ...groupOf(`pair-${name}`, workload.title, ({ directory }) => createVersions(workload, directory), true),
    isOptional: true as const,
  })),
];

/** @param isUpdate  true if the second source replaces the first. Such a row has no target. */
function groupOf(
  id: string,
  title: string,
  createSources: (context: BenchmarkContext) => readonly string[],
  isUpdate = false,
): BenchmarkGroup {
  return {
    rows: { [id]: title },
    async measure(context) {
      const costs = new CostsByTool();
      const sources = createSources(context);
      const steps = STEPS.map((step, at) => ({ ...step, source: sources[at] ?? "" }));
      const checkouts = new Map<string, string | null>([[CIRUELA_TOOL, null]]);
      if (context.baselineCheckout !== null) checkouts.set(BASELINE_CHECKOUT, context.baselineCheckout);
      const work = join(context.directory, "work");
      for (const round of context.rounds()) {
        for (const { name, source } of isInstalled(RSYNC_FSYNC) ? steps : [])
          costs.add(`${RSYNC_FSYNC.name}, ${name}`, await measureCopy(RSYNC_FSYNC, source, join(work, name)));
        rmSync(work, { recursive: true, force: true });
        for (const [tool, checkout] of checkouts) {
          const cluster = await BenchCluster.open(work, 1, { checkout });
          try {
            for (const { name, source } of steps) {
              const path = isUpdate ? "current" : name;
              await flushAndWarmCache(source);
              costs.add(`${tool}, ${name}`, await cluster.replace(source, path));
              if (round === 0) await expectSameTree(source, cluster.imageOf(1, path));
            }
          } finally {
            await cluster.close();
          }
          rmSync(work, { recursive: true, force: true });
        }
      }
      const checks = [...checkouts.keys()].flatMap((tool) =>
        steps.map(
          ({ name, most }): TargetCheck => ({
            what: `${tool}, ${name} file: time / \`${RSYNC_FSYNC.name}\``,
            unit: "x",
            most: tool === CIRUELA_TOOL && !isUpdate ? most : null,
            values: costs.compareByRound(
              `${tool}, ${name}`,
              `${RSYNC_FSYNC.name}, ${name}`,
              (a, b) => a.seconds / b.seconds,
            ),
          }),
        ),
      );
      return [{ id, title, costs, checks }];
    },
  };
}
