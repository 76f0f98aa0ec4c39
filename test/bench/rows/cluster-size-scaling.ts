/**
 * Checks that the cost per server stays flat as a cluster of real servers grows. Each round measures a cluster of three
 * and a large one under the same conditions. The large cluster needs about 100 MB of memory per server.
 */
import { readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { createVersions, POSTGRESQL_DOCS } from "../harness/real-workloads.ts";
import type { ClusterSizeResult, Operation, OperationCost } from "../lines/cluster-size-round.ts";
import { runInNamespaces } from "../lines/namespaces.ts";
import {
  type BenchmarkContext,
  type BenchmarkGroup,
  type BenchmarkResult,
  CostsByTool,
  type TargetCheck,
} from "../results.ts";

const ROUND_SCRIPT = new URL("../lines/cluster-size-round.ts", import.meta.url);
const BASE_SERVERS = 3;
const QUICK_SERVERS = 5;

type Comparison = { readonly base: OperationCost; readonly large: OperationCost; readonly servers: number };

/** One copy is what the mean server receives in the cluster of three. */
const RATIOS = {
  received: [
    "bytes received by the mean server, large / small cluster",
    "x",
    ({ base, large }) => large.meanReceivedKB / base.meanReceivedKB,
  ],
  cpu: [
    "CPU time of the mean server, large / small cluster",
    "x",
    ({ base, large }) => large.meanServerMs / base.meanServerMs,
  ],
  busiest: [
    "CPU time of the busiest / mean server",
    "x",
    ({ large }) => large.busiestServerMs / large.meanServerMs,
  ],
  copies: ["copies sent by the client", "x", ({ base, large }) => large.clientSentKB / base.meanReceivedKB],
  client: [
    "bytes received by the client, per server",
    "kB",
    ({ large, servers }) => large.clientReceivedKB / servers,
  ],
} as const satisfies Record<string, readonly [string, TargetCheck["unit"], (round: Comparison) => number]>;

const FIGURES = [
  ["meanServerMs", "CPU time of the mean server", "ms"],
  ["busiestServerMs", "CPU time of the busiest server", "ms"],
  ["meanReceivedKB", "bytes received by the mean server", "kB"],
  ["clientSentKB", "bytes sent by the client", "kB"],
  ["clientReceivedKB", "bytes received by the client", "kB"],
] as const;

/** The ratios to report for an operation, each with its target or null. */
type Targets = Partial<Record<keyof typeof RATIOS, number | null>>;
type Row = {
  readonly id: string;
  readonly title: string;
  readonly servers: number;
  readonly busyLoops: number;
  readonly site: Targets;
  readonly small: Targets;
};

const SITE_RATIOS: Targets = { received: null, cpu: null, busiest: null, copies: null };
const SMALL_RATIOS: Targets = { cpu: null, client: null };

const ROWS: readonly Row[] = [
  {
    id: "cluster-30",
    title: "HTML documentation to 3 and 30 servers",
    servers: 30,
    busyLoops: 0,
    site: { received: 1.25, cpu: 1.5, busiest: 3, copies: 1.3 },
    small: SMALL_RATIOS,
  },
  {
    id: "cluster-30-busy",
    title: "HTML documentation to 3 and 30 servers, beside 8 busy loops",
    servers: 30,
    busyLoops: 8,
    site: { ...SITE_RATIOS, received: 1.25, copies: 1.3 },
    small: SMALL_RATIOS,
  },
  {
    id: "cluster-100",
    title: "HTML documentation to 3 and 100 servers",
    servers: 100,
    busyLoops: 0,
    site: SITE_RATIOS,
    small: { cpu: 2, client: 3 },
  },
];

/** One group per row, so that a failure of the largest cluster does not discard the other results. */
export const clusterSizeBenchmarks: readonly BenchmarkGroup[] = ROWS.map((row) => ({
  rows: { [row.id]: row.title },
  isOptional: true,
  measure: async (context) => [await measure(row, context)],
}));

async function measure(row: Row, context: BenchmarkContext): Promise<BenchmarkResult> {
  const versions = createVersions(POSTGRESQL_DOCS, context.directory);
  for (const version of versions)
    for (const [at, name] of readdirSync(version).toSorted().entries())
      if (at % context.scale !== 0) rmSync(join(version, name), { recursive: true });
  const [file, directory] = [join(context.directory, "result.json"), join(context.directory, "cluster")];
  const servers = context.scale > 1 ? QUICK_SERVERS : row.servers;
  const busyLoops = Math.ceil(row.busyLoops / context.scale);
  const costs = new CostsByTool();
  const checks = new Map<string, TargetCheck>();

  function record(what: string, unit: TargetCheck["unit"], value: number, most: number | null = null): void {
    checks.set(what, { what, unit, most, values: [...(checks.get(what)?.values ?? []), value] });
  }

  async function measureSize(size: number): Promise<ClusterSizeResult["ciruela"]> {
    await runInNamespaces(ROUND_SCRIPT, [file, directory, String(size), String(busyLoops), ...versions]);
    const { ciruela, rsync } = JSON.parse(readFileSync(file, "utf8")) as ClusterSizeResult;
    for (const [operation, measured] of Object.entries(ciruela)) {
      const label = `${operation}, ${size} servers`;
      costs.add(`ciruela: ${label}`, measured.cost);
      if (operation === "edit" || operation === "status") continue;
      for (const [field, what, unit] of FIGURES) record(`${label}: ${what}`, unit, measured[field]);
    }
    for (const [operation, { cost, clientSentKB }] of Object.entries(rsync)) {
      costs.add(`rsync -az: ${operation}, ${size} servers`, cost);
      record(`${operation}, ${size} servers: bytes sent by rsync -az`, "kB", clientSentKB);
    }
    return ciruela;
  }

  const compared: readonly (readonly [Operation, Targets])[] = [
    ["first copy", row.site],
    ["update", row.site],
    ["small file", row.small],
  ];
  for (const _ of context.rounds()) {
    const [base, large] = [await measureSize(BASE_SERVERS), await measureSize(servers)];
    for (const [operation, targets] of compared)
      for (const [ratio, most] of Object.entries(targets)) {
        const [what, unit, valueOf] = RATIOS[ratio as keyof Targets];
        const value = valueOf({ base: base[operation], large: large[operation], servers });
        record(`${operation}: ${what}`, unit, value, most);
      }
  }
  return { id: row.id, title: row.title, costs, checks: [...checks.values()] };
}
