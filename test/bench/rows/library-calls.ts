/** Benchmarks the library in a long-lived process: its latency beside `ciruela sync`, and its resources after many deployments. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import type * as api from "../../../adapters/client/api/declarations.d.ts";
import { collectGarbage } from "../../../adapters/process/buffer-release.ts";
import { pause } from "../../support/rig/child-processes.ts";
import { BenchCluster } from "../harness/cluster.ts";
import {
  type BenchmarkContext,
  type BenchmarkGroup,
  type BenchmarkResult,
  CIRUELA_TOOL,
  costFromUsage,
  CostsByTool,
  type RunCost,
} from "../results.ts";

const SERVERS = 3;
const WARM_UP_DEPLOYMENTS = 30;
const TURNS_PER_ROUND = 10;
const SOAK_DEPLOYMENTS = 5_000;
/** After a burst of 60 versions, a server accepts only one per second for each path. */
const PATHS = 100;
const IDLE_MS = 300;
const MIB = 2 ** 20;
const LIBRARY = "library";
const ROWS = {
  library: "library: 1 small file to 3 servers",
  "library-closed": "library: the same on a closed cluster",
  "library-soak": "library: 5,000 deployments",
} as const;
type RowId = keyof typeof ROWS;
type Deploy = (name?: string) => Promise<RunCost>;

export const libraryBenchmarks: BenchmarkGroup = {
  rows: ROWS,
  isOptional: true,
  async measure(context) {
    const results: BenchmarkResult[] = [];
    for (const id of Object.keys(ROWS) as RowId[])
      if (context.isSelected(id)) results.push(await measureRow(id, context));
    return results;
  },
};

async function measureRow(id: RowId, context: BenchmarkContext): Promise<BenchmarkResult> {
  const servers = await BenchCluster.open(join(context.directory, id), SERVERS, {
    isClosed: id === "library-closed",
  });
  try {
    process.env["XDG_CONFIG_HOME"] = servers.path("home"); // The library saves the cluster key there.
    const { connect } = createRequire(import.meta.url)("ciruela") as typeof api;
    const cluster = await connect({
      hosts: [servers.addressOf(1)],
      port: servers.port,
      key: servers.key.file,
    });
    let version = 0;
    const deploy: Deploy = async (name = `p${version % PATHS}`) => {
      const [text, start, usage] = [`version ${++version}`, performance.now(), process.cpuUsage()];
      await cluster.deploy(`/site/${name}`, { files: { "data.json": text } });
      const [seconds, { user, system }] = [(performance.now() - start) / 1_000, process.cpuUsage(usage)];
      for (let server = 1; server <= SERVERS; server++)
        if (readFileSync(join(servers.imageOf(server, name), "data.json"), "utf8") !== text)
          throw new Error(`server ${server} has another version`);
      return costFromUsage({
        seconds,
        processorSeconds: (user + system) / 1e6,
        peakMiB: process.memoryUsage.rss() / MIB,
      });
    };
    for (let at = 0; at < WARM_UP_DEPLOYMENTS; at++) await deploy();
    const measured = await (id === "library-soak"
      ? soak(deploy, context)
      : compare(deploy, servers, context));
    return { id, title: ROWS[id], ...measured };
  } finally {
    await servers.close();
  }
}

async function compare(
  deploy: Deploy,
  servers: BenchCluster,
  context: BenchmarkContext,
): Promise<Pick<BenchmarkResult, "costs" | "checks">> {
  const [costs, source] = [new CostsByTool(), servers.path("source")];
  mkdirSync(source);
  for (const round of context.rounds())
    for (let turn = 0; turn < TURNS_PER_ROUND; turn++) {
      writeFileSync(join(source, "data.json"), `round ${round}, turn ${turn}`);
      await pause(IDLE_MS);
      costs.add(CIRUELA_TOOL, await servers.replace(source, "small")); // This waits until the servers are idle again.
      costs.add(LIBRARY, await deploy("library"));
    }
  const values = costs.compareByRound(LIBRARY, CIRUELA_TOOL, (ours, theirs) => ours.seconds / theirs.seconds);
  const time = (tool: string) =>
    ({
      what: `time of ${tool}`,
      unit: "ms",
      most: null,
      values: costs.of(tool).map(({ seconds }) => seconds * 1_000),
    }) as const;
  return {
    costs,
    checks: [
      { what: `time against ${CIRUELA_TOOL}`, unit: "x", most: 0.333, values },
      time(LIBRARY),
      time(CIRUELA_TOOL),
    ],
  };
}

/** Compares the process after the first fifth of the deployments, when all code is compiled, with the process at the end. */
async function soak(
  deploy: Deploy,
  { scale }: BenchmarkContext,
): Promise<Pick<BenchmarkResult, "costs" | "checks">> {
  const sampleAfter = async (deployments: number) => {
    for (let at = 0; at < deployments; at++) await deploy();
    await pause(IDLE_MS);
    collectGarbage();
    const { heapUsed, external, rss } = process.memoryUsage();
    return {
      heap: (heapUsed + external) / MIB,
      rss: rss / MIB,
      descriptors: readdirSync("/proc/self/fd").length,
    };
  };
  const before = await sampleAfter((0.2 * SOAK_DEPLOYMENTS) / scale);
  const after = await sampleAfter((0.8 * SOAK_DEPLOYMENTS) / scale);
  return {
    costs: new CostsByTool(),
    checks: [
      { what: "growth of the heap and buffers", unit: "MiB", most: 2, values: [after.heap - before.heap] },
      { what: "growth of resident memory", unit: "MiB", most: null, values: [after.rss - before.rss] },
      {
        what: "growth of open descriptors",
        unit: "%",
        most: 0,
        values: [100 * (after.descriptors / before.descriptors - 1)],
      },
    ],
  };
}
