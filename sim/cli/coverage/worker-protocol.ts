/** The flags and messages with which the parent process requests code coverage from a worker. */
import type { Profiler } from "node:inspector";

/**
 * Command-line flags that make a worker collect code coverage. Function coverage has no overhead; the second flag adds
 * branch coverage.
 */
export const COVERAGE_FLAGS = { functions: "--count-functions", branches: "--count-branches" } as const;
/** The message that requests a worker's coverage. It is sent once, after the last task. */
export const COVERAGE_REQUEST = "coverage";

/**
 * V8 coverage of a bundle. The first range of each function spans the whole function, and the others are blocks within
 * it.
 */
export type WorkerCoverage = readonly Pick<Profiler.FunctionCoverage, "functionName" | "ranges">[];
