/** Enlarges libuv's thread pool, on which the storage threads run their flushes (`adapters/disk/flush-runner.ts`). */
import { access } from "node:fs";
import { CONCURRENT_FLUSHES_MAX } from "../../../kernel/storage/io/flush-queue.ts";

/** The pool's default size, which stays available for name resolution, compression and signature checks. */
const OTHER_THREADS = 4;

/**
 * Starts the pool, and returns the number of its threads that may flush. libuv reads the size only once, so nothing
 * may use the pool earlier. A size that the operator has set is kept.
 */
export function startLibuvPool(environment = process.env): number {
  const chosen = environment.UV_THREADPOOL_SIZE;
  if (chosen !== undefined) return Math.max(0, (Number.parseInt(chosen, 10) || 0) - OTHER_THREADS);
  environment.UV_THREADPOOL_SIZE = String(OTHER_THREADS + CONCURRENT_FLUSHES_MAX);
  access("/", () => {});
  delete environment.UV_THREADPOOL_SIZE; // Hooks inherit the environment.
  return CONCURRENT_FLUSHES_MAX;
}
