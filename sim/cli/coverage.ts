/**
 * What a worker has run of its own program, by V8's count. It has to be imported first: a function that was
 * compiled before the count begins is counted as a whole.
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
    // A session of the own process answers before `post` returns.
    session.post("Profiler.takePreciseCoverage", (error, answer) => {
      if (error !== null) throw error;
      functions = answer.result.find(({ url }) => url.endsWith(`/${program}`))?.functions ?? null;
    });
    if (functions === null) throw new Error("V8 collected no coverage for the program");
    return functions;
  };
}

/** Once, at the end: V8 tells of each block the first time only. */
export function takeCoverage(): Covered {
  if (take === null) throw new Error(`the worker was started without ${COUNTED.functions}`);
  return take();
}
