/** Benchmarks the library in a long-lived process: its latency beside `ciruela sync`, and its resources after many deployments. */
import { execFile } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { promisify } from "node:util";
import type * as api from "../../../adapters/client/api/declarations.d.ts";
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
    const options = {
      hosts: [servers.addressOf(1)],
      port: servers.port,
      key: servers.key.file,
    };
    if (id === "library-soak") return { id, title: ROWS[id], ...(await soak(options, context)) };
    const cluster = await connect(options);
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
    return { id, title: ROWS[id], ...(await compare(deploy, servers, context)) };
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

/**
 * Compares a process after the first fifth of the deployments, when all code is compiled, with that process at the end. It is a process of
 * its own, because this one collects the servers' logs.
 */
async function soak(
  options: api.ConnectOptions,
  { scale }: BenchmarkContext,
): Promise<Pick<BenchmarkResult, "costs" | "checks">> {
  const program = `require("ciruela").connect(${JSON.stringify(options)}).then(async (cluster) => {
    let version = 0;
    const deployUntil = async (end) => {
      while (version < end) await cluster.deploy("/site/p" + (++version % ${PATHS}), { files: { "data.json": "version " + version } });
    };
    for (const share of [0.2, 1]) {
      await Promise.all([1, 2, 3, 4].map(() => deployUntil(share * ${SOAK_DEPLOYMENTS / scale})));
      for (const _ of [1, 2]) await new Promise((done) => setTimeout(done, ${IDLE_MS})).then(() => gc());
      const { heapUsed, external, rss } = process.memoryUsage();
      console.log((heapUsed + external) / ${MIB}, rss / ${MIB}, require("node:fs").readdirSync("/proc/self/fd").length);
    }
  });`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--expose-gc", "-e", program]);
  const [heap = 0, rss = 0, descriptors = 0, heapAfter = Number.NaN, rssAfter = 0, descriptorsAfter = 0] =
    stdout.split(/\s/).map(Number);
  return {
    costs: new CostsByTool(),
    checks: [
      { what: "growth of the heap and buffers", unit: "MiB", most: 2, values: [heapAfter - heap] },
      { what: "growth of resident memory", unit: "MiB", most: null, values: [rssAfter - rss] },
      {
        what: "growth of open descriptors",
        unit: "%",
        most: 0,
        values: [100 * (descriptorsAfter / descriptors - 1)],
      },
    ],
  };
}
