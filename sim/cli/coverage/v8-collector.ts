/**
 * Collects V8 code coverage for a worker's own bundle. This module must be imported first, because V8 reports no block
 * coverage for a function that was compiled before collection started.
 */
import { COVERAGE_FLAGS, type WorkerCoverage } from "./worker-protocol.ts";

const hasBranches = process.argv.includes(COVERAGE_FLAGS.branches);
const collect = hasBranches || process.argv.includes(COVERAGE_FLAGS.functions) ? await startCoverage() : null;

async function startCoverage(): Promise<() => WorkerCoverage> {
  const { Session } = await import("node:inspector");
  const session = new Session();
  session.connect();
  session.post("Profiler.enable");
  session.post("Profiler.startPreciseCoverage", { callCount: false, detailed: hasBranches });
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

/** Returns the collected coverage. Call it only once, at the end, because V8 reports each block only the first time. */
export function takeCoverage(): WorkerCoverage {
  if (collect === null) throw new Error(`the worker was started without ${COVERAGE_FLAGS.functions}`);
  return collect();
}
