/**
 * All benchmark workloads, in the order in which they run. The slowest is last, so that it gets whatever remains of the
 * time budget.
 */
import type { BenchmarkGroup } from "./row.ts";
import { manyImagesBenchmarks } from "./rows/beside.ts";
import { closedModeBenchmarks } from "./rows/closed.ts";
import { smallFileCopyBenchmarks } from "./rows/copy.ts";
import { insertionBenchmark } from "./rows/insertion.ts";
import { uploadKeysBenchmark } from "./rows/keys.ts";
import { largeFileBenchmark } from "./rows/large.ts";
import { rateLimitedLinksBenchmark } from "./rows/lines.ts";
import { fileCountBenchmark } from "./rows/many.ts";
import { mountBenchmarks } from "./rows/mount.ts";
import { serverCountBenchmarks } from "./rows/servers.ts";
import { smallUploadBenchmarks } from "./rows/small.ts";
import { serverStartupBenchmarks } from "./rows/start.ts";
import { swarmBenchmarks } from "./rows/swarm.ts";
import { incrementalUpdateBenchmarks } from "./rows/update.ts";

export const BENCHMARK_GROUPS: readonly BenchmarkGroup[] = [
  smallFileCopyBenchmarks,
  incrementalUpdateBenchmarks,
  largeFileBenchmark,
  insertionBenchmark,
  smallUploadBenchmarks,
  serverStartupBenchmarks,
  serverCountBenchmarks,
  swarmBenchmarks,
  manyImagesBenchmarks,
  uploadKeysBenchmark,
  closedModeBenchmarks,
  mountBenchmarks,
  rateLimitedLinksBenchmark,
  fileCountBenchmark,
];
