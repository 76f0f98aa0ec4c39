/**
 * Benchmarks the latency of tiny uploads to three warmed-up servers, relative to the start-up time of an empty Node
 * process.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../support/rig/child-processes.ts";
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
import { expectSameTree, seededRandomBytes, flushAndWarmCache } from "../harness/source-trees.ts";

const FILES = 5;
const FILE_BYTES = 200;
const PUT_BYTES = 1_000;
const SERVERS = 3;
/**
 * Pause between uploads, because a version uploaded within a second of the previous one waits for the clock to advance.
 */
const UPLOAD_INTERVAL_MS = 1_500;
const EMPTY_NODE = "node -e 0";
const PUT = "ciruela put-file";
const ROWS = {
  small: "5 small files to 3 warm servers",
  "put-file": "put-file of 1 kB to 3 warm servers",
} as const;

export const smallUploadBenchmarks: BenchmarkGroup = { rows: ROWS, measure };

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const small = new CostsByTool();
  const put = new CostsByTool();
  const source = join(context.directory, "source");
  const file = join(context.directory, "file");
  mkdirSync(source);
  const cluster = await BenchCluster.open(join(context.directory, "cluster"), SERVERS);
  const upload = async (version: number): ReturnType<BenchCluster["replace"]> => {
    for (let at = 0; at < FILES; at++)
      writeFileSync(join(source, `f${at}`), seededRandomBytes(FILE_BYTES, version * FILES + at));
    await waitUntilIdle(source);
    return cluster.replace(source, "small");
  };
  const putFile = async (version: number): ReturnType<BenchCluster["replace"]> => {
    writeFileSync(file, seededRandomBytes(PUT_BYTES, version));
    await waitUntilIdle(source);
    return cluster.putFile(file, "small", "/file");
  };
  try {
    await upload(0);
    for (let server = 1; server <= SERVERS; server++)
      await expectSameTree(source, cluster.imageOf(server, "small"));
    await putFile(0);
    for (let server = 1; server <= SERVERS; server++)
      await expectSameTree(file, join(cluster.imageOf(server, "small"), "file"));
    for (const round of context.rounds()) {
      const empty = costFromUsage(await runMeasured([process.execPath, "-e", "0"]));
      small.add(EMPTY_NODE, empty);
      put.add(EMPTY_NODE, empty);
      small.add(CIRUELA_TOOL, await upload(round + 1));
      put.add(PUT, await putFile(round + 1));
    }
  } finally {
    await cluster.close();
  }
  return [rowOf("small", small, CIRUELA_TOOL), rowOf("put-file", put, PUT)];
}

async function waitUntilIdle(source: string): Promise<void> {
  await flushAndWarmCache(source);
  await pause(UPLOAD_INTERVAL_MS);
}

function rowOf(id: keyof typeof ROWS, costs: CostsByTool, tool: string): BenchmarkResult {
  return {
    id,
    title: ROWS[id],
    costs,
    checks: [
      {
        what: `time above an empty \`${EMPTY_NODE}\``,
        unit: "s",
        most: 0.3,
        values: costs.compareByRound(tool, EMPTY_NODE, (a, b) => a.seconds - b.seconds),
      },
      memoryCheck(costs, [tool]),
    ],
  };
}
