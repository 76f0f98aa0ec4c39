/** Enlarges libuv's thread pool, on which the storage threads run their flushes (`adapters/disk/flush-runner.ts`). */
import { access } from "node:fs";
import { CONCURRENT_FLUSHES_MAX } from "../../../kernel/storage/io/flush-queue.ts";

const LIBUV_THREADS_DEFAULT = 4;
const LIBUV_THREADS_MAX = 1024;

/**
 * Starts the pool, and returns the number of its threads that may flush. They are added to the pool's configured size,
 * which stays available for name resolution, compression and signature checks. libuv reads the size only once, so
 * nothing may use the pool earlier.
 */
export function startLibuvPool(environment = process.env): number {
  if (environment["CIRUELA_SERIAL_FLUSHES"] !== undefined) return 0;
  const chosen = environment.UV_THREADPOOL_SIZE;
  const others = Math.max(1, Number.parseInt(chosen ?? "", 10) || LIBUV_THREADS_DEFAULT);
  environment.UV_THREADPOOL_SIZE = String(Math.min(LIBUV_THREADS_MAX, others + CONCURRENT_FLUSHES_MAX));
  access("/", () => {});
  // Hooks inherit the environment.
  if (chosen === undefined) delete environment.UV_THREADPOOL_SIZE;
  else environment.UV_THREADPOOL_SIZE = chosen;
  return CONCURRENT_FLUSHES_MAX;
}
