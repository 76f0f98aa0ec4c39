/**
 * Checks that the memory, descriptors, database and base directory of each server level off while one watched path keeps changing. Unlike
 * other rows, it fails the run if it misses a target.
 *
 * Garbage collection makes these figures rise and fall, so the peaks of the two halves of the run are compared.
 */
import { spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { createRequire } from "node:module";
import type * as api from "../../../adapters/client/api/declarations.d.ts";
import { BenchCluster } from "../harness/cluster.ts";
import { type BenchmarkGroup, CostsByTool, meetsTarget, type TargetCheck } from "../results.ts";

export const SOAK_CHANGES = 50_000;
/** The first half must reach the first compaction of the change log (20,000 entries), and a peak of the index collection. */
const DATABASE_CHANGES_MIN = 50_000;
/** Enough to see the peak of a cycle, which takes about 1,000 versions. */
const SAMPLES = 500;
const [ID, TITLE, PATH] = ["server-soak", "servers during many changes of one path", "/site/flags"];
/** Descriptors are few, and requests in flight hold some. A leak of one in 1,000 changes still exceeds their limit. The disk follows the rate of changes. */
const GROWTH_PERCENT_MAX = { memory: 10, descriptors: 25, database: 10, disk: 25 } as const;
type Resource = keyof typeof GROWTH_PERCENT_MAX;
const RESOURCES = Object.keys(GROWTH_PERCENT_MAX) as Resource[];

/** The use of each resource, by server. Sizes are in MiB. */
export type SoakSample = Readonly<Record<Resource, readonly number[]>>;

export const serverSoakBenchmark: BenchmarkGroup = {
  rows: { [ID]: TITLE },
  isOptional: true,
  async measure(context) {
    const changes = context.changes ?? SOAK_CHANGES / context.scale;
    if (changes < DATABASE_CHANGES_MIN)
      process.stderr.write(
        `${ID}: the database is not judged, because that needs ${DATABASE_CHANGES_MIN} changes\n`,
      );
    const servers = await BenchCluster.open(context.directory, 3, {
      settings: "mtime-step: 1ms\nkeep-versions: 5\n",
    });
    try {
      const checks = checkGrowth(await sampleChanges(servers, changes), changes);
      return [{ id: ID, title: TITLE, costs: new CostsByTool(), checks }];
    } finally {
      await servers.close();
    }
  },
};

async function sampleChanges(servers: BenchCluster, changes: number): Promise<readonly SoakSample[]> {
  const { connect } = createRequire(import.meta.url)("ciruela") as typeof api;
  const hosts = servers.started.map((each) => servers.addressOf(each));
  process.env["XDG_CONFIG_HOME"] = servers.path("home");
  const cluster = await connect({ hosts, port: servers.port, key: servers.key.file });
  const samples: SoakSample[] = [];
  async function watch(): Promise<never> {
    for await (const _ of cluster.watch(PATH));
    throw new Error("the watch has ended");
  }
  async function change(): Promise<void> {
    for (let done = 1; done <= changes; done++) {
      await cluster.update(PATH, "count", (old) => String(Number(old) + 1).padEnd(1_000));
      if (done * SAMPLES >= (samples.length + 1) * changes) samples.push(takeSample(servers, done));
    }
  }
  try {
    // The server keeps the earlier builds throughout, besides the last changes.
    for (const build of ["a", "b", "c"]) await cluster.deploy(PATH, { files: { count: "0", build } });
    await Promise.race([watch(), change()]);
    const count = Number(await cluster.read(PATH, "count"));
    if (count !== changes) throw new Error(`the counter is ${count} after ${changes} changes`);
    return samples;
  } finally {
    await cluster.close();
  }
}

function takeSample(servers: BenchCluster, changes: number): SoakSample {
  // `du` fails if a file vanishes, but still prints the total.
  const diskMiBOf = (path: string): number =>
    Number.parseInt(spawnSync("du", ["-sk", path], { encoding: "utf8" }).stdout, 10) / 1_024;
  const database = servers.started.map((each) => diskMiBOf(servers.dbOf(each)));
  const disk = servers.started.map((each) => diskMiBOf(servers.rootOf(each)));
  const memory = servers.started.map((each) => servers.memoryMiBOf(each, "VmRSS"));
  const descriptors = servers.started.map((each) => readdirSync(`/proc/${servers.pidOf(each)}/fd`).length);
  const sizes = (values: readonly number[]): string =>
    `${values.map((each) => each.toFixed(1)).join(" ")} MiB`;
  process.stderr.write(
    `${changes} changes: memory ${sizes(memory)}, descriptors ${descriptors.join(" ")}, database ${sizes(database)}, disk ${sizes(disk)}\n`,
  );
  return { memory, descriptors, database, disk };
}

/** Returns the greatest growth of each resource on any server. Throws if one has not levelled off. */
export function checkGrowth(samples: readonly SoakSample[], changes: number): readonly TargetCheck[] {
  const [early, late] = [samples.slice(0, samples.length / 2), samples.slice(samples.length / 2)];
  const checks = RESOURCES.map((resource): TargetCheck => {
    const peakOf = (half: readonly SoakSample[], server: number): number =>
      Math.max(...half.map((each) => each[resource][server] ?? Number.NaN));
    const growth = (samples[0]?.[resource] ?? []).map(
      (_, server) => 100 * (peakOf(late, server) / peakOf(early, server) - 1),
    );
    const most =
      resource === "database" && changes < DATABASE_CHANGES_MIN ? null : GROWTH_PERCENT_MAX[resource];
    return { what: `growth of the ${resource}`, unit: "%", most, values: [Math.max(...growth)] };
  });
  const missed = checks
    .filter((each) => meetsTarget(each) === false)
    .map(({ what, most, values }) => `the ${what} is ${values[0]?.toFixed(0)}%, above ${most}%`);
  if (missed.length > 0) throw new Error(`the servers have not levelled off: ${missed.join("; ")}`);
  return checks;
}
