/**
 * Benchmarks server CPU time per megabyte when servers exchange blocks with each other, and when a client downloads
 * many small files.
 */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { Cluster } from "../cluster.ts";
import {
  BEFORE,
  type Check,
  type Cost,
  Costs,
  type Group,
  memoryCheck,
  type Place,
  type Row,
} from "../row.ts";
import { expectSame, makeLargeFile, makeSmallFiles, settle } from "../tree.ts";

export const SWARM_MEGABYTES = 200;
const FILES = 20_000;
const OWN = "this checkout";
const ROWS = {
  "swarm-1": "swarm: a large file to 1 server",
  "swarm-3": "swarm: a large file to 3 servers",
  "swarm-6": "swarm: a large file to 6 servers",
  "swarm-second": "swarm: a second, new file of the same name to 3 servers",
  "swarm-get": "swarm: `get` of 20000 files of 4 KiB",
} as const;
type Id = keyof typeof ROWS;

/**
 * The targets limit the CPU time of a server and of its main thread, relative to a checkout without multi-block
 * requests.
 */
const SWARMS = [
  { id: "swarm-1", servers: 1, most: null, mainMost: null },
  { id: "swarm-3", servers: 3, most: 0.5, mainMost: 0.45 },
  { id: "swarm-6", servers: 6, most: 0.6, mainMost: 0.55 },
] as const;

export const swarmRows: Group = { rows: ROWS, measure };

/** CPU seconds used by an average server, by its main thread and by the client. */
type Spent = { readonly server: number; readonly main: number; readonly client: number };
const PARTS = [
  ["server", "a server"],
  ["main", "its main thread"],
  ["client", "the client"],
] as const;

/** Collects the costs of all rounds of one benchmark. */
class Rounds {
  readonly costs = new Costs();
  readonly #spent = new Map<string, Spent[]>();

  async add(tool: string, cluster: Cluster, work: () => Promise<Cost>): Promise<void> {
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

  of(tool: string, part: keyof Spent): readonly number[] {
    return (this.#spent.get(tool) ?? []).map((each) => each[part]);
  }

  /** Returns the CPU times of every checkout, multiplied by `factor`, as measurements without a target. */
  measurements(unit: "ms" | "s", per: string, factor: number): readonly Check[] {
    return this.costs.tools.flatMap((tool) =>
      PARTS.map(([part, name]) => {
        const values = this.of(tool, part).map((seconds) => seconds * factor);
        return { what: `${name}${per}${tool === OWN ? "" : `, ${tool}`}`, unit, most: null, values };
      }),
    );
  }

  /** Compares this checkout with the `--before` checkout. Returns no checks if that option was not given. */
  compareWithBaseline(part: keyof Spent, name: string, most: number | null): readonly Check[] {
    const values = ratios(this.of(OWN, part), this.of(BEFORE, part));
    return values.length === 0 ? [] : [{ what: `${name} / ${BEFORE}`, unit: "x", most, values }];
  }
}

function ratios(own: readonly number[], others: readonly number[]): readonly number[] {
  return others.map((other, round) => (own[round] ?? Number.NaN) / other);
}

async function measure(place: Place): Promise<readonly Row[]> {
  const bytes = Math.ceil(((place.megabytes ?? SWARM_MEGABYTES) * 1e6) / place.scale);
  const [hasSecond, hasGet] = [place.isSelected("swarm-second"), place.isSelected("swarm-get")];
  const swarms = SWARMS.filter(({ id }) => place.isSelected(id) || (id === "swarm-3" && hasSecond)).map(
    (swarm) => ({
      ...swarm,
      rounds: new Rounds(),
    }),
  );
  const [second, get] = [new Rounds(), new Rounds()];
  const sourceOf = (name: string): string => join(place.directory, name);
  if (swarms.length > 0) makeLargeFile(sourceOf("first"), bytes);
  if (hasSecond) makeLargeFile(sourceOf("second"), bytes, 1);
  if (hasGet) makeSmallFiles(sourceOf("small"), FILES / place.scale);

  async function upload(rounds: Rounds, tool: string, cluster: Cluster, name: string): Promise<void> {
    await settle(sourceOf(name));
    await rounds.add(tool, cluster, () => cluster.replace(sourceOf(name), name));
    for (const server of cluster.started) await expectSame(sourceOf(name), cluster.imageOf(server, name));
  }

  /** Runs `work` on a fresh cluster for each checkout. */
  async function inClusters(
    servers: number,
    work: (tool: string, cluster: Cluster) => Promise<void>,
  ): Promise<void> {
    for (const checkout of place.baselineCheckout === null ? [null] : [null, place.baselineCheckout]) {
      const cluster = await Cluster.open(join(place.directory, "cluster"), servers, { checkout });
      try {
        await work(checkout === null ? OWN : BEFORE, cluster);
      } finally {
        await cluster.close();
        rmSync(join(place.directory, "cluster"), { recursive: true });
      }
    }
  }

  for (const _ of place.rounds()) {
    for (const { id, servers, rounds } of swarms)
      await inClusters(servers, async (tool, cluster) => {
        await upload(rounds, tool, cluster, "first");
        if (id === "swarm-3" && hasSecond) await upload(second, tool, cluster, "second");
      });
    if (hasGet)
      await inClusters(1, async (tool, cluster) => {
        await cluster.replace(sourceOf("small"), "small");
        await get.add(tool, cluster, () => cluster.get("small", cluster.path("got")));
        await expectSame(sourceOf("small"), cluster.path("got"));
      });
  }

  const perMegabyte = (rounds: Rounds) =>
    rounds.measurements("ms", `, for each of ${bytes / 1e6} MB`, 1e9 / bytes);
  const rowOf = (id: Id, { costs }: Rounds, checks: readonly Check[]): Row => ({
    id,
    title: ROWS[id],
    costs,
    checks: [...checks, memoryCheck(costs, [OWN])],
  });
  const first = swarms.find(({ id }) => id === "swarm-3")?.rounds.of(OWN, "server") ?? [];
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
        values: ratios(second.of(OWN, "server"), first),
      },
      ...perMegabyte(second),
    ]),
    rowOf("swarm-get", get, [...get.compareWithBaseline("server", "the server", 0.5), ...get.measurements("s", "", 1)]),
  ];
}
