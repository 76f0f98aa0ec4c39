/** The `speed` command: measures how fast a single process simulates clusters of various sizes. */
import { createCrypto } from "../digest/crypto.ts";
import { standardMix } from "../plan/standard-mix.ts";
import { kernelCast } from "../run/cast.ts";
import { runScript } from "../run/run.ts";
import { SECOND } from "../world/timeline.ts";
import { command, EXIT, optional, say, Usage, usually } from "./command.ts";
import { createFastCrypto } from "./fast-crypto.ts";
import { loadNanos } from "./memory.ts";
import { asList, asWhole, SERVERS_MAX } from "./options.ts";
import { type Column, startTable } from "./table.ts";

const LENGTH_MAX = 86_400;
const RUNS_MAX = 1_000;
const RUNS_USUAL = 60;
const SERVERS_USUAL = 1_000; // Default total number of servers across all scenarios of one cluster size.
const TIMES_MAX = 100;
const TIMES_USUAL = 3;
/** From this cluster size, a scenario runs only once by default: it takes minutes, so JIT warm-up is negligible. */
const LARGE_MIN = 500;
const NEAR_BYTES = 4 * 1024 ** 2; // exceeds a core's private caches
const FAR_BYTES = 256 * 1024 ** 2;

/** Simulated microseconds (`time`), CPU microseconds (`cpu`) and number of events (`steps`) of a run. */
type Measured = Readonly<Record<"time" | "cpu" | "steps", number>>;

const COLUMNS: readonly Column<Measured & { readonly size: number; readonly runs: number }>[] = [
  ["servers", 7, ({ size }) => size],
  ["runs", 6, ({ runs }) => runs],
  ["simulated s", 14, ({ time }) => (time / SECOND).toFixed(0)],
  ["CPU s", 12, ({ cpu }) => (cpu / SECOND).toFixed(2)],
  ["events", 12, ({ steps }) => steps],
  ["events/s", 12, ({ steps, cpu }) => ((steps / cpu) * SECOND).toFixed(0)],
  ["x real time", 12, ({ time, cpu }) => (time / cpu).toFixed(time > 20 * cpu ? 0 : 1)],
];

export const speed = command({
  summary: "Measure the speed of the simulator",
  examples: ["--nodes 5,100"],
  about: `Measures simulated seconds per CPU second in one process, including planning, disks, signatures and checks.
Each fault plan runs several times and the fastest run is reported. The last line gives the current memory
latency of this machine, which dominates the speed of large clusters.`,
  options: {
    "--nodes": usually("5,100,1000", asList(asWhole(1, SERVERS_MAX)), "cluster sizes"),
    "--length": usually(
      "600",
      asWhole(1, LENGTH_MAX),
      "stretch each plan to this many seconds; `hunt` uses 25",
    ),
    "--runs": optional(
      "N",
      asWhole(1, RUNS_MAX),
      "plans per cluster size (default: more for small clusters)",
    ),
    "--times": optional("N", asWhole(1, TIMES_MAX), "runs per plan (default: 3, or 1 from 500 servers)"),
    "--first": usually("1", asWhole(1, Number.MAX_SAFE_INTEGER - RUNS_MAX), "the first seed"),
  },
  async run({ nodes, length, runs, times, first }) {
    const crypto = createCrypto(await createFastCrypto());
    const print = startTable(COLUMNS);
    for (const size of nodes) {
      const count = runs ?? Math.max(1, Math.min(RUNS_USUAL, Math.floor(SERVERS_USUAL / size)));
      const rounds = times ?? (size < LARGE_MIN ? TIMES_USUAL : 1);
      const fastest = new Map<number, Measured>();
      for (let turn = 0; turn < rounds * count; turn++) {
        const seed = first + (turn % count);
        const before = process.cpuUsage();
        const { failure, time, steps } = runScript(standardMix(seed, size, length), kernelCast, { crypto });
        const cpu = Math.min(process.cpuUsage(before).user, fastest.get(seed)?.cpu ?? Infinity);
        // Exclude failed runs, which end early and would skew the result. Other commands search for failures.
        if (failure === null) fastest.set(seed, { time, steps, cpu });
        else if (turn < count)
          process.stderr.write(
            `seed ${seed} with ${size} servers failed and is excluded: ${failure.detail}\n`,
          );
      }
      if (fastest.size === 0) throw new Usage(`every run with ${size} servers fails`);
      const sum = (name: keyof Measured): number =>
        [...fastest.values()].reduce((total, each) => total + each[name], 0);
      print({ size, runs: fastest.size, time: sum("time"), cpu: sum("cpu"), steps: sum("steps") });
    }
    const [near, far] = [NEAR_BYTES, FAR_BYTES].map((bytes) => loadNanos(bytes).toFixed(0));
    say(`memory latency: ${near} ns per load within 4 MiB, ${far} ns within 256 MiB`);
    return EXIT.ok;
  },
});
