/**
 * All benchmark workloads, in the order in which they run. The slowest is last, so that it gets whatever remains of the
 * time budget.
 */
import type { BenchmarkGroup } from "./results.ts";
import { manyImagesBenchmarks, manyPathsBenchmarks } from "./rows/many-images.ts";
import { closedModeBenchmarks } from "./rows/encryption-overhead.ts";
import { smallFileCopyBenchmarks } from "./rows/small-file-copy.ts";
import { insertionBenchmark } from "./rows/mid-file-insertion.ts";
import { uploadKeysBenchmark } from "./rows/many-upload-keys.ts";
import { largeFileBenchmark } from "./rows/large-file.ts";
import { largeFileUpdateBenchmarks } from "./rows/large-file-updates.ts";
import { secondLargeFileBenchmarks } from "./rows/second-large-file.ts";
import { rateLimitedLinksBenchmark } from "./rows/rate-limited-links.ts";
import { fileCountBenchmark } from "./rows/file-count-scaling.ts";
import { realDataBenchmarks } from "./rows/real-data-traffic.ts";
import { clusterUpdateBenchmark } from "./rows/cluster-update-traffic.ts";
import { clusterSizeBenchmarks } from "./rows/cluster-size-scaling.ts";
import { libraryBenchmarks } from "./rows/library-calls.ts";
import { flagBenchmarks } from "./rows/flag-changes.ts";
import { serverSoakBenchmark } from "./rows/server-soak.ts";
import { mountBenchmarks } from "./rows/mount-reads.ts";
import { retainedAssetsBenchmark } from "./rows/retained-assets.ts";
import { distantRunnerBenchmarks } from "./rows/distant-runner.ts";
import { serverCountBenchmarks } from "./rows/server-count-scaling.ts";
import { smallUploadBenchmarks } from "./rows/small-upload-latency.ts";
import { serverStartupBenchmarks } from "./rows/server-startup.ts";
import { swarmBenchmarks } from "./rows/swarm-cpu.ts";
import { incrementalUpdateBenchmarks } from "./rows/incremental-update.ts";
import { steadyDeploymentsBenchmark } from "./rows/steady-deployments.ts";
import { unchangedFilesBenchmarks } from "./rows/unchanged-files.ts";
import { blockSizeBenchmark } from "./rows/block-sizes.ts";

export const BENCHMARK_GROUPS: readonly BenchmarkGroup[] = [
  smallFileCopyBenchmarks,
  incrementalUpdateBenchmarks,
  unchangedFilesBenchmarks,
  steadyDeploymentsBenchmark,
  largeFileBenchmark,
  blockSizeBenchmark,
  ...secondLargeFileBenchmarks,
  ...largeFileUpdateBenchmarks,
  insertionBenchmark,
  ...realDataBenchmarks,
  clusterUpdateBenchmark,
  retainedAssetsBenchmark,
  ...distantRunnerBenchmarks,
  ...clusterSizeBenchmarks,
  smallUploadBenchmarks,
  libraryBenchmarks,
  flagBenchmarks,
  serverSoakBenchmark,
  serverStartupBenchmarks,
  serverCountBenchmarks,
  swarmBenchmarks,
  manyImagesBenchmarks,
  manyPathsBenchmarks,
  uploadKeysBenchmark,
  closedModeBenchmarks,
  mountBenchmarks,
  rateLimitedLinksBenchmark,
  fileCountBenchmark,
];
