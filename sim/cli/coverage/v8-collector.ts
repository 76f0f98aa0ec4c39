/**
 * Collects V8 code coverage for a worker's own bundle. This module must be imported first, because V8 reports no block
 * coverage for a function that was compiled before collection started.
 */
import { readFileSync } from "node:fs";
import { readProbes } from "./probe-hits.ts";
import { COVERAGE_FLAGS, type ProbeHits, PROBES_FILE, type WorkerCoverage } from "./worker-protocol.ts";

const hasProbes = process.argv.includes(COVERAGE_FLAGS.probes);
const hasBranches = hasProbes || process.argv.includes(COVERAGE_FLAGS.branches);
const collect = hasBranches || process.argv.includes(COVERAGE_FLAGS.functions) ? await startCoverage() : null;
const offsets = hasProbes
  ? (JSON.parse(readFileSync(`${process.argv[1]}${PROBES_FILE}`, "utf8")) as number[])
  : null;
let atLoad: string | null = null;

async function startCoverage(): Promise<() => WorkerCoverage> {
  const { Session } = await import("node:inspector");
  const session = new Session();
  session.connect();
  session.post("Profiler.enable");
  session.post("Profiler.startPreciseCoverage", { callCount: hasProbes, detailed: hasBranches });
  const program = process.argv[1]?.split(/[\\/]/).at(-1) ?? "";
  return () => {
    let functions: WorkerCoverage | null = null;
    // An in-process inspector session invokes the callback before `post` returns.
    session.post("Profiler.takePreciseCoverage", (error, response) => {
      if (error !== null) throw error;
      functions = response.result.find(({ url }) => url.endsWith(`/${program}`))?.functions ?? null;
    });
    if (functions === null) throw new Error("V8 collected no coverage for the program");
    return functions;
  };
}

/** Returns the coverage since the previous call. Without probes, V8 reports each block only the first time. */
export function takeCoverage(): WorkerCoverage {
  if (collect === null) throw new Error(`the worker was started without ${COVERAGE_FLAGS.functions}`);
  return collect();
}

/** Call this before a run, and the returned function after it. That returns null if the worker has no probes. */
export function watchProbes(): () => ProbeHits | null {
  if (offsets === null) return () => null;
  const take = (): string => Buffer.from(readProbes(takeCoverage(), offsets)).toString("latin1");
  const loaded = (atLoad ??= take());
  return () => ({ atLoad: loaded, inRun: take() });
}
