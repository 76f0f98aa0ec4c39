/** The `speed` command: measures how fast a single process simulates clusters of various sizes. */
import { createCrypto } from "../../world/determinism/cached-crypto.ts";
import { benchmarkScript } from "../../scenarios/generators/benchmark-scenario.ts";
import { kernelCast } from "../../runner/protocols/kernel-protocol.ts";
import { runScript } from "../../runner/run.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { defineCommand, EXIT, optional, SimUsageError, withDefault } from "../command-spec.ts";
import { createFastCrypto } from "../workers/fast-crypto.ts";
import { asList, asInteger, SERVERS_MAX } from "../options.ts";
import { type TableColumn, startTable } from "../output/table.ts";

const LENGTH_MAX_SECONDS = 86_400;
const RUNS_MAX = 1_000;
const DEFAULT_RUNS = 60;
const DEFAULT_TOTAL_SERVERS = 1_000; // Default total number of servers across all scenarios of one cluster size.
const REPETITIONS_MAX = 100;
const DEFAULT_REPETITIONS = 3;
/**
 * Clusters of at least this many servers are measured only once by default. Such a run takes minutes, so JIT warm-up is
 * negligible.
 */
const LARGE_CLUSTER_MIN = 500;

/** Simulated microseconds (`time`), CPU microseconds (`cpu`) and number of events (`steps`) of a run. */
type SpeedSample = Readonly<Record<"time" | "cpu" | "steps", number>>;

const COLUMNS: readonly TableColumn<SpeedSample & { readonly size: number; readonly runs: number }>[] = [
  ["servers", 7, ({ size }) => size],
  ["runs", 6, ({ runs }) => runs],
  ["simulated s", 14, ({ time }) => (time / SECOND).toFixed(0)],
  ["CPU s", 12, ({ cpu }) => (cpu / SECOND).toFixed(2)],
  ["events", 12, ({ steps }) => steps],
  ["events/s", 12, ({ steps, cpu }) => ((steps / cpu) * SECOND).toFixed(0)],
  ["x real time", 12, ({ time, cpu }) => (time / cpu).toFixed(time > 20 * cpu ? 0 : 1)],
];

export const speed = defineCommand({
  summary: "Measure the speed of the simulator",
  examples: ["--nodes 5,100"],
  about: `Measures simulated seconds per CPU second in one process, including planning, disks, signatures and checks.
Each fault plan runs several times and the fastest run is reported.`,
  options: {
    "--nodes": withDefault("5,100,1000", asList(asInteger(1, SERVERS_MAX)), "cluster sizes"),
    "--length": withDefault(
      "600",
      asInteger(1, LENGTH_MAX_SECONDS),
      "stretch each plan to this many seconds; `hunt` uses 25",
    ),
    "--runs": optional(
      "N",
      asInteger(1, RUNS_MAX),
      "plans per cluster size (default: more for small clusters)",
    ),
    "--times": optional(
      "N",
      asInteger(1, REPETITIONS_MAX),
      "runs per plan (default: 3, or 1 from 500 servers)",
    ),
    "--first": withDefault("1", asInteger(1, Number.MAX_SAFE_INTEGER - RUNS_MAX), "the first seed"),
  },
  async run({ nodes, length, runs, times, first }) {
    const crypto = createCrypto(await createFastCrypto());
    const print = startTable(COLUMNS);
    for (const size of nodes) {
      const count = runs ?? Math.max(1, Math.min(DEFAULT_RUNS, Math.floor(DEFAULT_TOTAL_SERVERS / size)));
      const rounds = times ?? (size < LARGE_CLUSTER_MIN ? DEFAULT_REPETITIONS : 1);
      const fastest = new Map<number, SpeedSample>();
      for (let iteration = 0; iteration < rounds * count; iteration++) {
        const seed = first + (iteration % count);
        const before = process.cpuUsage();
        const { failure, time, steps } = runScript(benchmarkScript(seed, size, length), kernelCast, {
          crypto,
        });
        const cpu = Math.min(process.cpuUsage(before).user, fastest.get(seed)?.cpu ?? Infinity);
        // Exclude failed runs, which end early and would skew the result. Other commands search for failures.
        if (failure === null) fastest.set(seed, { time, steps, cpu });
        else if (iteration < count)
          process.stderr.write(
            `seed ${seed} with ${size} servers failed and is excluded: ${failure.detail}\n`,
          );
      }
      if (fastest.size === 0) throw new SimUsageError(`every run with ${size} servers fails`);
      const sum = (name: keyof SpeedSample): number =>
        [...fastest.values()].reduce((total, each) => total + each[name], 0);
      print({ size, runs: fastest.size, time: sum("time"), cpu: sum("cpu"), steps: sum("steps") });
    }
    return EXIT.ok;
  },
});
