/** The flags and messages with which the parent process requests code coverage from a worker. */
import type { Profiler } from "node:inspector";

/**
 * Command-line flags that make a worker collect code coverage. Function coverage has no overhead; the second flag adds
 * branch coverage. With the third, each response has the `ProbeHits` of its run.
 */
export const COVERAGE_FLAGS = {
  functions: "--count-functions",
  branches: "--count-branches",
  probes: "--count-probes",
} as const;
/** The suffix of the file beside the bundle that lists the offsets of the probes. */
export const PROBES_FILE = ".probes.json";
/** The message that requests a worker's coverage. It is sent once, after the last task. */
export const COVERAGE_REQUEST = "coverage";

/**
 * V8 coverage of a bundle. The first range of each function spans the whole function, and the others are blocks within
 * it.
 */
export type WorkerCoverage = readonly Pick<Profiler.FunctionCoverage, "functionName" | "ranges">[];

/**
 * The magnitude of each probe's execution count, while the modules loaded and during one run. Each probe is the code of
 * one character, because messages between processes are JSON.
 */
export type ProbeHits = { readonly atLoad: string; readonly inRun: string };
