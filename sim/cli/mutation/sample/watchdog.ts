/**
 * Ends a worker process that exceeds its limit. It measures CPU time, so a loaded machine cannot kill a mutant.
 *
 * Import this module before the kernel, because a mutant can also cause an infinite loop while modules load.
 */
import { Worker } from "node:worker_threads";

const LOAD_CPU_SECONDS_MAX = 15;
const WATCHDOG = `
  const seconds = () => (process.cpuUsage().user + process.cpuUsage().system) / 1e6;
  let deadline = seconds() + ${LOAD_CPU_SECONDS_MAX};
  require("node:worker_threads").parentPort.on("message", (limit) => (deadline = seconds() + limit));
  setInterval(() => seconds() > deadline && process.kill(process.pid, "SIGALRM"), 250);`;

const watchdog = new Worker(WATCHDOG, { eval: true });

/** Replaces the limit with one that counts from now. */
export function limitCpuTime(seconds: number): void {
  watchdog.postMessage(seconds, []);
}
