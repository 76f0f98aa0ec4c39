/**
 * Benchmarks how much of a large file is transferred after data is inserted in its middle, when the servers have the
 * previous version.
 */
import {
  closeSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  statSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import { BenchCluster } from "../harness/cluster.ts";
import { runMeasured } from "../harness/process-usage.ts";
import {
  costFromUsage,
  CostsByTool,
  type BenchmarkGroup,
  memoryCheck,
  CIRUELA_TOOL,
  type BenchmarkContext,
  type BenchmarkResult,
} from "../results.ts";
import { isInstalled } from "../harness/copy-tools.ts";
import {
  expectSameTree,
  makeLargeFile,
  seededRandomBytes,
  flushAndWarmCache,
} from "../harness/source-trees.ts";

const BYTES = 1_000_000_000;
const SERVERS = 3;
const RSYNC = "rsync -a --no-whole-file";
const CASYNC = "casync make, extract";
const TITLE = "1 % inserted in the middle of a file of 1 GB, to 3 servers";
const PART_BYTES = 1 << 20;

export const insertionBenchmark: BenchmarkGroup = { rows: { insertion: TITLE }, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const costs = new CostsByTool();
  const transferredPercent = new Map<string, number[]>(
    [CIRUELA_TOOL, RSYNC, CASYNC].map((tool) => [tool, []]),
  );
  const bytes = Math.ceil(BYTES / context.scale);
  const before = makeLargeFile(join(context.directory, "before"), bytes);
  const after = copyWithInsertion(before, join(context.directory, "after"), bytes);
  const count = (tool: string, sent: number): void =>
    void transferredPercent.get(tool)?.push((sent / bytes) * 100);
  for (const round of context.rounds()) {
    const roundDirectory = join(context.directory, `round-${round}`);
    const copy = join(roundDirectory, "copy");
    mkdirSync(roundDirectory);
    if (isInstalled({ program: "rsync" })) {
      await runMeasured(["cp", "-a", before, copy]);
      await flushAndWarmCache(after);
      const log = join(roundDirectory, "log");
      const rsyncArgs = ["-a", "--no-whole-file", `--log-file=${log}`, `${after}/`, `${copy}/`];
      costs.add(RSYNC, costFromUsage(await runMeasured(["rsync", ...rsyncArgs])));
      const [, sent = "", received = ""] =
        /sent ([0-9,]+) bytes +received ([0-9,]+) bytes/.exec(readFileSync(log, "utf8")) ?? [];
      count(RSYNC, numberOf(sent) + numberOf(received));
      await expectSameTree(after, copy);
    }
    if (isInstalled({ program: "casync" }))
      count(CASYNC, await measureCasync(before, after, roundDirectory, costs));
    const cluster = await BenchCluster.open(join(roundDirectory, "cluster"), SERVERS);
    try {
      await cluster.replace(before, "current");
      const fetched = await cluster.fetchedBytes();
      await flushAndWarmCache(after);
      costs.add(CIRUELA_TOOL, await cluster.replace(after, "current"));
      const now = await cluster.fetchedBytes();
      count(CIRUELA_TOOL, Math.max(...now.map((each, at) => each - (fetched[at] ?? 0))));
      if (round === 0) await expectSameTree(after, cluster.imageOf(1, "current"));
    } finally {
      await cluster.close();
    }
    rmSync(roundDirectory, { recursive: true });
  }
  const percentagesOf = (tool: string): readonly number[] => transferredPercent.get(tool) ?? [];
  return [
    {
      id: "insertion",
      title: TITLE,
      costs,
      checks: [
        {
          what: "share of the file that a server fetches",
          unit: "%",
          most: 2,
          values: percentagesOf(CIRUELA_TOOL),
        },
        { what: `the same with \`${RSYNC}\``, unit: "%", most: 2, values: percentagesOf(RSYNC) },
        { what: `the same with \`${CASYNC}\``, unit: "%", most: 2, values: percentagesOf(CASYNC) },
        memoryCheck(costs),
      ],
    },
  ];
}

/**
 * Runs casync and returns the bytes it would transfer: the new chunks and the index. Other chunks come from the
 * previous version.
 */
async function measureCasync(
  before: string,
  after: string,
  roundDirectory: string,
  costs: CostsByTool,
): Promise<number> {
  const [store, index] = [join(roundDirectory, "store.castr"), join(roundDirectory, "large.caibx")];
  const make = (from: string) =>
    runMeasured(["casync", "make", `--store=${store}`, index, join(from, "large")]);
  await make(before);
  const old = bytesIn(store);
  await flushAndWarmCache(after);
  const made = await make(after);
  const target = join(roundDirectory, "extracted");
  const extracted = await runMeasured([
    ...(["casync", "extract", `--store=${store}`, `--seed=${join(before, "large")}`] as const),
    index,
    target,
  ]);
  await runMeasured(["cmp", join(after, "large"), target]);
  costs.add(
    CASYNC,
    costFromUsage({
      seconds: made.seconds + extracted.seconds,
      processorSeconds: made.processorSeconds + extracted.processorSeconds,
      peakMiB: Math.max(made.peakMiB, extracted.peakMiB),
    }),
  );
  return bytesIn(store) - old + statSync(index).size;
}

function bytesIn(directory: string): number {
  const names = readdirSync(directory, { recursive: true, withFileTypes: true });
  return names
    .filter((each) => each.isFile())
    .reduce((sum, each) => sum + statSync(join(each.parentPath, each.name)).size, 0);
}

function copyWithInsertion(from: string, directory: string, bytes: number): string {
  mkdirSync(directory);
  const source = openSync(join(from, "large"), "r");
  const target = openSync(join(directory, "large"), "w");
  const part = new Uint8Array(PART_BYTES);
  const middle = Math.floor(bytes / 2);
  for (let at = 0; at < bytes;) {
    const end = at < middle ? middle : bytes;
    const length = readSync(source, part, 0, Math.min(PART_BYTES, end - at), at);
    writeSync(target, part, 0, length);
    at += length;
    if (at === middle) writeSync(target, seededRandomBytes(Math.floor(bytes / 100), -1));
  }
  closeSync(source);
  closeSync(target);
  return directory;
}

function numberOf(text: string): number {
  return Number(text.replaceAll(",", ""));
}
