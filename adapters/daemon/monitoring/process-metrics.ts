/** Process metrics for `/metrics`, under the standard names of the Prometheus client libraries. */
import { readdirSync } from "node:fs";
import {
  counter,
  gauge,
  type Metric,
  printMetrics,
} from "../../../kernel/server/monitoring/status/status.ts";
import { TextPage } from "../../net/http/page-queue.ts";
import { memoryBytes } from "../../process/process-stats.ts";
import { readOpenFilesLimit } from "../lifecycle/descriptor-limit.ts";
import { tryOr } from "../../process/io/os-error.ts";

const TEXT_FORMAT = "text/plain; version=0.0.4; charset=utf-8";
const PROC_SELF_FD = "/proc/self/fd";

export function metricsPage(metrics: readonly Metric[]): TextPage {
  return new TextPage(TEXT_FORMAT, printMetrics(metrics));
}

/**
 * Returns this process's Prometheus metrics. A metric has no sample if the operating system does not provide its value.
 */
export function processMetrics(version: string): readonly Metric[] {
  const { user, system } = process.cpuUsage();
  const memory = memoryBytes();
  const startedAt = (Date.now() - process.uptime() * 1_000) / 1_000;
  const build = { labels: { version, node: process.version }, value: 1 };
  return [
    gauge("ciruela_build_info", "Ciruela and Node.js versions, as labels.", [build]),
    counter("process_cpu_seconds_total", "Total CPU time of the process in seconds.", (user + system) / 1e6),
    gauge("process_resident_memory_bytes", "Resident memory size in bytes.", memory.get("VmRSS") ?? null),
    gauge("process_virtual_memory_bytes", "Virtual memory size in bytes.", memory.get("VmSize") ?? null),
    gauge(
      "process_start_time_seconds",
      "Start time of the process in seconds since the Unix epoch.",
      Math.round(startedAt),
    ),
    gauge("process_open_fds", "Open file descriptors.", countOpenFiles()),
    gauge("process_max_fds", "Maximum number of open file descriptors.", readOpenFilesLimit()),
  ];
}

function countOpenFiles(): number | null {
  return tryOr(null, () => readdirSync(PROC_SELF_FD).length);
}
