/**
 * Computes the `process` and `threads` fields of `/status/`, in the same format as 0.6.12: sizes in bytes, times in
 * milliseconds, CPU in percent, and I/O per second.
 *
 * Rates cover the last two seconds, or the last ten if no client has requested them recently, so that an idle server
 * does almost no work. Values that the operating system does not report are 0.
 */
import { readdirSync } from "node:fs";
import { availableParallelism, cpus } from "node:os";
import { readUtf8 } from "./io/utf8-file.ts";
import { tryOr } from "./io/os-error.ts";

const SAMPLE_MS = 2_000;
const IDLE_AFTER_SAMPLES = 5; // After this many intervals without a request, only every fifth sample is taken.
const IDLE_SAMPLE_STRIDE = 5;
const TICKS_PER_SECOND = 100; // USER_HZ, which is the same on every Linux system.
const THREADS_MAX = 64;

export type ThreadUsage = {
  readonly cpu_usage: number;
  readonly system_cpu: number;
  readonly user_cpu: number;
};

export type ProcessStats = {
  /** Returns the process statistics, or null during the first two seconds after start-up. */
  process(): Readonly<Record<string, number>> | null;
  threads(): Readonly<Record<string, ThreadUsage>>;
  close(): void;
};

type Sample = {
  readonly mono: number;
  readonly cpuUs: number;
  /** Total busy time of all CPUs since boot. */
  readonly systemMs: number;
  readonly io: ReadonlyMap<string, number>;
  readonly threads: ReadonlyMap<string, { readonly user: number; readonly system: number }>;
};

export function createProcessStats(sampleMs = SAMPLE_MS): ProcessStats {
  const startTime = Date.now() - Math.round(process.uptime() * 1000);
  let previous: Sample | null = null;
  let last: Sample = sample();
  let idleIntervals = 0;
  const timer = setInterval(() => {
    idleIntervals += 1;
    if (idleIntervals > IDLE_AFTER_SAMPLES && idleIntervals % IDLE_SAMPLE_STRIDE !== 0) return;
    previous = last;
    last = sample();
  }, sampleMs);
  timer.unref();

  return {
    process() {
      idleIntervals = 0;
      if (previous === null) return null;
      const ms = last.mono - previous.mono;
      const memory = memoryBytes();
      const cores = availableParallelism();
      const ownPercent = (last.cpuUs - previous.cpuUs) / 10 / ms;
      const from = previous.io;
      const rate = (name: string) =>
        Math.round((((last.io.get(name) ?? 0) - (from.get(name) ?? 0)) * 1000) / ms);
      return {
        timestamp: Date.now(),
        duration: Math.round(ms),
        start_time: startTime,
        system_uptime: uptimeMs(),
        global_cpu_usage: percent((last.systemMs - previous.systemMs) * 100, ms),
        process_cpu_usage: round(ownPercent),
        gross_cpu_usage: round(ownPercent / cores),
        memory_rss: memory.get("VmRSS") ?? 0,
        memory_virtual: memory.get("VmSize") ?? 0,
        memory_swap: memory.get("VmSwap") ?? 0,
        memory_rss_peak: memory.get("VmHWM") ?? 0,
        memory_virtual_peak: memory.get("VmPeak") ?? 0,
        memory_swap_peak: 0,
        disk_read: rate("read_bytes"),
        disk_write: rate("write_bytes"),
        disk_cancelled: rate("cancelled_write_bytes"),
        io_read: rate("rchar"),
        io_write: rate("wchar"),
        io_read_ops: rate("syscr"),
        io_write_ops: rate("syscw"),
      };
    },
    threads() {
      const out: Record<string, ThreadUsage> = {};
      if (previous === null) return out;
      const ms = last.mono - previous.mono;
      for (const [name, now] of last.threads) {
        const then = previous.threads.get(name);
        if (then === undefined) continue;
        const user = percent((now.user - then.user) * (1000 / TICKS_PER_SECOND) * 100, ms);
        const system = percent((now.system - then.system) * (1000 / TICKS_PER_SECOND) * 100, ms);
        out[name] = { cpu_usage: round(user + system), system_cpu: system, user_cpu: user };
      }
      return out;
    },
    close: () => clearInterval(timer),
  };
}

/**
 * Reads the uptime from /proc. We avoid `os.uptime`, which throws if it cannot open the file and aborts the process if
 * it cannot close it.
 */
function uptimeMs(): number {
  return Math.round((Number.parseFloat(readText("/proc/uptime")) || 0) * 1000);
}

function sample(): Sample {
  const cpu = process.cpuUsage();
  return {
    mono: performance.now(),
    cpuUs: cpu.user + cpu.system,
    systemMs: cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0),
    io: readProcNumbers("/proc/self/io", 1),
    threads: threadTicks(),
  };
}

/** Returns memory usage in bytes, keyed by the field names of `/proc/self/status`, such as `VmRSS`. */
export function memoryBytes(): ReadonlyMap<string, number> {
  return readProcNumbers("/proc/self/status", 1024);
}

/** Parses a /proc file that has one `Name: NUMBER [unit]` per line. */
function readProcNumbers(file: string, factor: number): ReadonlyMap<string, number> {
  const out = new Map<string, number>();
  for (const line of readText(file).split("\n")) {
    const match = /^(\w+):\s*([0-9]+)/.exec(line);
    if (match !== null) out.set(match[1] ?? "", Number(match[2]) * factor);
  }
  return out;
}

function threadTicks(): Sample["threads"] {
  const out = new Map<string, { user: number; system: number }>();
  const ids = tryOr([], () => readdirSync("/proc/self/task"));
  for (const id of ids.slice(0, THREADS_MAX)) {
    // The thread name is in parentheses and may contain any character, including parentheses.
    const match = /^[0-9]+ \(([\s\S]*)\) (.*)/.exec(readText(`/proc/self/task/${id}/stat`));
    if (match === null) continue;
    const fields = (match[2] ?? "").split(" ");
    const name = Number(id) === process.pid ? "main" : `${match[1] ?? ""}-${id}`;
    out.set(name, { user: Number(fields[11]), system: Number(fields[12]) });
  }
  return out;
}

function readText(file: string): string {
  return tryOr("", () => readUtf8(file));
}

function percent(part: number, whole: number): number {
  return round(part / whole);
}

function round(value: number): number {
  return Math.round(value * 100) / 100;
}
