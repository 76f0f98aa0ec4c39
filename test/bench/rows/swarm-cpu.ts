/**
 * Benchmarks server CPU time per megabyte when servers exchange blocks with each other, and when a client downloads
 * many small files.
 */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { BenchCluster } from "../harness/cluster.ts";
import {
  BASELINE_CHECKOUT,
  type TargetCheck,
  type RunCost,
  CostsByTool,
  type BenchmarkGroup,
  memoryCheck,
  type BenchmarkContext,
  type BenchmarkResult,
} from "../results.ts";
import { expectSameTree, makeLargeFile, makeSmallFiles, flushAndWarmCache } from "../harness/source-trees.ts";

export const SWARM_MEGABYTES = 200;
const FILES = 20_000;
const THIS_CHECKOUT = "this checkout";
const ROWS = {
  "swarm-1": "swarm: a large file to 1 server",
  "swarm-3": "swarm: a large file to 3 servers",
  "swarm-6": "swarm: a large file to 6 servers",
  "swarm-second": "swarm: a second, new file of the same name to 3 servers",
  "swarm-get": "swarm: `get` of 20000 files of 4 KiB",
} as const;
type SwarmBenchmarkId = keyof typeof ROWS;

/**
 * The targets limit the CPU time of a server and of its main thread, relative to a checkout without multi-block
 * requests.
 */
const SWARMS = [
  { id: "swarm-1", servers: 1, most: null, mainMost: null },
  { id: "swarm-3", servers: 3, most: 0.5, mainMost: 0.45 },
  { id: "swarm-6", servers: 6, most: 0.6, mainMost: 0.55 },
] as const;

export const swarmBenchmarks: BenchmarkGroup = { rows: ROWS, measure };

/** CPU seconds used by an average server, by its main thread and by the client. */
type CpuBreakdown = { readonly server: number; readonly main: number; readonly client: number };
const PARTS = [
  ["server", "a server"],
  ["main", "its main thread"],
  ["client", "the client"],
] as const;

/** Collects the costs of all rounds of one benchmark. */
class SwarmRounds {
  readonly costs = new CostsByTool();
  readonly #spent = new Map<string, CpuBreakdown[]>();

  async add(tool: string, cluster: BenchCluster, work: () => Promise<RunCost>): Promise<void> {
    const before = cluster.mainThreadSeconds();
    const cost = await work();
    const { length } = cluster.started;
    const main = (cluster.mainThreadSeconds() - before) / length;
    const server = (cost.servers?.processorSeconds ?? Number.NaN) / length;
    this.costs.add(tool, cost);
    this.#spent.set(tool, [
      ...(this.#spent.get(tool) ?? []),
      { server, main, client: cost.processorSeconds },
    ]);
  }

  of(tool: string, part: keyof CpuBreakdown): readonly number[] {
    return (this.#spent.get(tool) ?? []).map((each) => each[part]);
  }

  /** Returns the CPU times of every checkout, multiplied by `factor`, as measurements without a target. */
  measurements(unit: "ms" | "s", per: string, factor: number): readonly TargetCheck[] {
    return this.costs.tools.flatMap((tool) =>
      PARTS.map(([part, name]) => {
        const values = this.of(tool, part).map((seconds) => seconds * factor);
        return {
          what: `${name}${per}${tool === THIS_CHECKOUT ? "" : `, ${tool}`}`,
          unit,
          most: null,
          values,
        };
      }),
    );
  }

  /** Compares this checkout with the `--before` checkout. Returns no checks if that option was not given. */
  compareWithBaseline(part: keyof CpuBreakdown, name: string, most: number | null): readonly TargetCheck[] {
    const values = ratios(this.of(THIS_CHECKOUT, part), this.of(BASELINE_CHECKOUT, part));
    return values.length === 0 ? [] : [{ what: `${name} / ${BASELINE_CHECKOUT}`, unit: "x", most, values }];
  }
}

function ratios(own: readonly number[], others: readonly number[]): readonly number[] {
  return others.map((other, round) => (own[round] ?? Number.NaN) / other);
}

async function measure(context: BenchmarkContext): Promise<readonly BenchmarkResult[]> {
  const bytes = Math.ceil(((context.megabytes ?? SWARM_MEGABYTES) * 1e6) / context.scale);
  const [hasSecond, hasGet] = [context.isSelected("swarm-second"), context.isSelected("swarm-get")];
  const swarms = SWARMS.filter(({ id }) => context.isSelected(id) || (id === "swarm-3" && hasSecond)).map(
    (swarm) => ({
      ...swarm,
      rounds: new SwarmRounds(),
    }),
  );
  const [second, get] = [new SwarmRounds(), new SwarmRounds()];
  const sourceOf = (name: string): string => join(context.directory, name);
  if (swarms.length > 0) makeLargeFile(sourceOf("first"), bytes);
  if (hasSecond) makeLargeFile(sourceOf("second"), bytes, 1);
  if (hasGet) makeSmallFiles(sourceOf("small"), FILES / context.scale);

  async function upload(
    rounds: SwarmRounds,
    tool: string,
    cluster: BenchCluster,
    name: string,
  ): Promise<void> {
    await flushAndWarmCache(sourceOf(name));
    await rounds.add(tool, cluster, () => cluster.replace(sourceOf(name), name));
    for (const server of cluster.started) await expectSameTree(sourceOf(name), cluster.imageOf(server, name));
  }

  /** Runs `work` on a fresh cluster for each checkout. */
  async function forEachCheckout(
    servers: number,
    work: (tool: string, cluster: BenchCluster) => Promise<void>,
  ): Promise<void> {
    for (const checkout of context.baselineCheckout === null ? [null] : [null, context.baselineCheckout]) {
      const cluster = await BenchCluster.open(join(context.directory, "cluster"), servers, { checkout });
      try {
        await work(checkout === null ? THIS_CHECKOUT : BASELINE_CHECKOUT, cluster);
      } finally {
        await cluster.close();
        rmSync(join(context.directory, "cluster"), { recursive: true });
      }
    }
  }

  for (const _ of context.rounds()) {
    for (const { id, servers, rounds } of swarms)
      await forEachCheckout(servers, async (tool, cluster) => {
        await upload(rounds, tool, cluster, "first");
        if (id === "swarm-3" && hasSecond) await upload(second, tool, cluster, "second");
      });
    if (hasGet)
      await forEachCheckout(1, async (tool, cluster) => {
        await cluster.replace(sourceOf("small"), "small");
        await get.add(tool, cluster, () => cluster.get("small", cluster.path("got")));
        await expectSameTree(sourceOf("small"), cluster.path("got"));
      });
  }

  const perMegabyte = (rounds: SwarmRounds) =>
    rounds.measurements("ms", `, for each of ${bytes / 1e6} MB`, 1e9 / bytes);
  const rowOf = (
    id: SwarmBenchmarkId,
    { costs }: SwarmRounds,
    checks: readonly TargetCheck[],
  ): BenchmarkResult => ({
    id,
    title: ROWS[id],
    costs,
    checks: [...checks, memoryCheck(costs, [THIS_CHECKOUT])],
  });
  const first = swarms.find(({ id }) => id === "swarm-3")?.rounds.of(THIS_CHECKOUT, "server") ?? [];
  return [
    ...swarms.map(({ id, most, mainMost, rounds }) =>
      rowOf(id, rounds, [
        ...rounds.compareWithBaseline("server", "a server", most),
        ...rounds.compareWithBaseline("main", "its main thread", mainMost),
        ...perMegabyte(rounds),
      ]),
    ),
    rowOf("swarm-second", second, [
      {
        what: "a server / with the first file",
        unit: "x",
        most: 1.2,
        values: ratios(second.of(THIS_CHECKOUT, "server"), first),
      },
      ...perMegabyte(second),
    ]),
    rowOf("swarm-get", get, [
      ...get.compareWithBaseline("server", "the server", 0.5),
      ...get.measurements("s", "", 1),
    ]),
  ];
}
