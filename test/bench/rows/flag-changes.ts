/** Benchmarks a feature-flag service beside etcd. `harness/flag-service.ts` is the workload. */
import { execFile } from "node:child_process";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { BenchCluster } from "../harness/cluster.ts";
import { usingEtcd } from "../harness/etcd-cluster.ts";
import type { FlagTimes, FlagWorkload } from "../harness/flag-service.ts";
import { BASE_ENVIRONMENT, isProgramOnPath } from "../harness/process-usage.ts";
import { createWorkDirectory } from "../harness/work-directory.ts";
import { type BenchmarkGroup, type BenchmarkResult, CostsByTool, type TargetCheck } from "../results.ts";

const SERVERS = 3;
const MEMORY_DIRECTORY = "/dev/shm";
const SERVICE = fileURLToPath(new URL("../harness/flag-service.ts", import.meta.url));
const CLOSED_RATIO_MAX = 1.2;
/** With the default step, the changes in a row only warm up the processes. Spreading them keeps each path within its burst. */
const WARM_UP_DOCUMENTS = 5;
const ROWS = {
  flags: "flags: in memory",
  "flags-closed": "flags: in memory, closed cluster",
  "flags-default": "flags: in memory, default settings",
  "flags-disk": "flags: on the disk",
  "flags-2ms": "flags: in memory, each flush delayed by 2 ms",
  "flags-10ms": "flags: in memory, each flush delayed by 10 ms",
} as const;
type RowId = keyof typeof ROWS;
/** Each figure, its title, and its target as a multiple of etcd's time. */
const FIGURES = [
  ["change", "read and compare-and-swap", 5],
  ["watch", "change until watch", 5],
  ["series", "150 changes in a row", 7],
  ["concurrent", "16 concurrent calls", 3],
] as const;

type RunId = RowId | "etcd" | "etcd-disk" | "etcd-2ms" | "etcd-10ms";
const ETCD_RUNS: Partial<Record<RowId, RunId>> = {
  "flags-disk": "etcd-disk",
  "flags-2ms": "etcd-2ms",
  "flags-10ms": "etcd-10ms",
};
const etcdRunOf = (id: RowId): RunId => ETCD_RUNS[id] ?? "etcd";
const flushMsOf = (id: RunId): number => Number(/-(\d+)ms$/.exec(id)?.[1] ?? 0);

export const flagBenchmarks: BenchmarkGroup = {
  rows: ROWS,
  async measure(context) {
    const ids = (Object.keys(ROWS) as RowId[]).filter((id) => context.isSelected(id));
    const hasEtcd = isProgramOnPath("etcd");
    if (!hasEtcd)
      process.stderr.write(
        "flags: etcd is not on PATH, so the comparison is skipped; on Debian, install etcd-server\n",
      );
    const memory = createWorkDirectory(MEMORY_DIRECTORY);
    if (memory === null) throw new Error(`cannot create a directory in ${MEMORY_DIRECTORY}`);
    const runs = new Map<RunId, FlagTimes[]>();
    for (const id of ids) {
      if (hasEtcd) runs.set(etcdRunOf(id), []);
      if (id === "flags-closed") runs.set("flags", []);
      runs.set(id, []);
    }
    for (const round of context.rounds())
      for (const [id, times] of runs) {
        const directory = join(id.endsWith("-disk") ? context.directory : memory, `${id}-${round}`);
        times.push(await measureRun(id, directory, context.scale));
        rmSync(directory, { recursive: true, force: true });
      }
    return ids.map((id) => resultOf(id, runs));
  },
};

async function measureRun(id: RunId, directory: string, scale: number): Promise<FlagTimes> {
  const [isDefault, flushMs] = [id === "flags-default", flushMsOf(id)];
  async function runService(target: FlagWorkload["target"]): Promise<FlagTimes> {
    const workload: FlagWorkload = { target, scale, documents: isDefault ? WARM_UP_DOCUMENTS : 1 };
    const args = [...process.execArgv, SERVICE, JSON.stringify(workload)];
    const env = { ...BASE_ENVIRONMENT, HOME: directory, TMPDIR: directory };
    return JSON.parse((await promisify(execFile)(process.execPath, args, { env })).stdout) as FlagTimes;
  }
  if (id.startsWith("etcd")) return usingEtcd(directory, SERVERS, flushMs, runService);
  const settings = isDefault ? "" : "mtime-step: 1ms\n";
  const servers = await BenchCluster.open(directory, SERVERS, {
    isClosed: id === "flags-closed",
    settings,
    flushMs,
  });
  try {
    const hosts = servers.started.map((each) => servers.addressOf(each));
    return await runService({ hosts, port: servers.port, key: servers.key.file });
  } finally {
    await servers.close();
  }
}

function resultOf(id: RowId, runs: ReadonlyMap<RunId, readonly FlagTimes[]>): BenchmarkResult {
  const checks = FIGURES.flatMap(([figure, title, most]): readonly TargetCheck[] => {
    if (id === "flags-default" && figure === "series") return [];
    const timesOf = (run: RunId): number[] => runs.get(run)?.map((each) => each[figure]) ?? [];
    const ratiosTo = (run: RunId): number[] =>
      timesOf(run).map((theirs, round) => (timesOf(id)[round] ?? Number.NaN) / theirs);
    const isClosed = id === "flags-closed";
    return [
      { what: title, unit: "ms", most: null, values: timesOf(id) },
      isClosed
        ? {
            what: `${title}, against an open cluster`,
            unit: "x",
            most: CLOSED_RATIO_MAX,
            values: ratiosTo("flags"),
          }
        : { what: `${title} in etcd`, unit: "ms", most: null, values: timesOf(etcdRunOf(id)) },
      {
        what: `${title}, against etcd`,
        unit: "x",
        most: isClosed ? null : most,
        values: ratiosTo(etcdRunOf(id)),
      },
    ];
  });
  return { id, title: ROWS[id], costs: new CostsByTool(), checks };
}
