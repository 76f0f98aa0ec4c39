/**
 * Measures this machine's current memory latency by pointer chasing. Latency dominates the cost of simulating a large
 * cluster, and on a shared machine it varies from hour to hour. Simulator speeds are therefore comparable only together
 * with this figure.
 */
import { randomBelow, keyedPrng } from "../../../kernel/core/base/prng.ts";

const CACHE_LINE_WORDS = 16; // one 64-byte cache line
const LOADS = 2_000_000;

/** Returns the mean nanoseconds per load for a chain of dependent loads spread over `bytes` of memory. */
export function measureMemoryLatencyNs(bytes: number): number {
  const lines = Math.floor(bytes / 4 / CACHE_LINE_WORDS);
  const next = new Int32Array(lines * CACHE_LINE_WORDS);
  // Link all cache lines into one random cycle (Sattolo's algorithm), so that the CPU cannot prefetch them.
  const order = Int32Array.from({ length: lines }, (_, at) => at);
  const stream = keyedPrng("memory");
  for (let at = lines - 1; at > 0; at--) {
    const other = randomBelow(stream, at);
    const moved = order[at] ?? 0;
    order[at] = order[other] ?? 0;
    order[other] = moved;
  }
  for (let at = 0; at < lines; at++) next[at * CACHE_LINE_WORDS] = (order[at] ?? 0) * CACHE_LINE_WORDS;
  let position = chasePointers(next, 0, LOADS / 10);
  const startedAt = performance.now();
  position = chasePointers(next, position, LOADS);
  const nanos = ((performance.now() - startedAt) * 1e6) / LOADS;
  return position < 0 ? 0 : nanos; // Use the final position, so that the compiler cannot optimise the loads away.
}

function chasePointers(next: Int32Array, from: number, loads: number): number {
  let position = from;
  for (let left = loads; left > 0; left--) position = next[position] ?? 0;
  return position;
}
