/**
 * Collects V8 code coverage for a worker's own bundle. This module must be imported first, because V8 reports no block
 * coverage for a function that was compiled before collection started.
 */
import { COUNTED, type Covered } from "./covered.ts";

const hasBranches = process.argv.includes(COUNTED.branches);
const take = hasBranches || process.argv.includes(COUNTED.functions) ? await begin() : null;

async function begin(): Promise<() => Covered> {
  const { Session } = await import("node:inspector");
  const session = new Session();
  session.connect();
  session.post("Profiler.enable");
  session.post("Profiler.startPreciseCoverage", { callCount: false, detailed: hasBranches });
  const program = process.argv[1]?.split(/[\\/]/).at(-1) ?? "";
  return () => {
    let functions: Covered | null = null;
    // An in-process inspector session invokes the callback before `post` returns.
    session.post("Profiler.takePreciseCoverage", (error, answer) => {
      if (error !== null) throw error;
      functions = answer.result.find(({ url }) => url.endsWith(`/${program}`))?.functions ?? null;
    });
    if (functions === null) throw new Error("V8 collected no coverage for the program");
    return functions;
  };
}

/** Returns the collected coverage. Call it only once, at the end, because V8 reports each block only the first time. */
export function takeCoverage(): Covered {
  if (take === null) throw new Error(`the worker was started without ${COUNTED.functions}`);
  return take();
}
