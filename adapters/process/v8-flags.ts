/**
 * Tunes V8 for processes that mostly move bytes.
 *
 * - Heap growth. Blocks live outside the heap but count towards its limit. With a 9 MB heap, V8 collected garbage after
 *   every 10 MB of blocks, which took a sixth of a client's CPU time for a large file. We let the heap grow further
 *   between collections.
 * - Optimisation thresholds. V8 recompiles functions as they get hotter, in every thread, and most of ours run too briefly
 *   to repay that. Higher thresholds save 10 to 20% of the CPU time of a site's deployment. Node.js 20 has a single
 *   threshold, the interrupt budget.
 * - Young generation. By default it grows to 32 MB, which stay resident. Each block creates only a few short-lived
 *   objects, so 2 MB is just as fast.
 */
import { setFlagsFromString } from "node:v8";

const V8_WITH_INTERRUPT_BUDGET = /^11\./;
const V8_OF_NODE_26 = 14;
/** Bytes of bytecode that a function executes before V8 considers optimising it. The default is 67,584. */
const INTERRUPT_BUDGET_BYTES = 1_500_000;
/** Invocations after which each compiler optimises a function, or a running loop (`osr`). The defaults are 100 to 3,000. */
const INVOCATION_COUNTS = { maglev: 8_000, "maglev-osr": 1_000, turbofan: 100_000, osr: 10_000 };

/**
 * Percentage by which the heap may grow beyond its live size before the next garbage collection. V8's default is at
 * most 300.
 */
const HEAP_GROWTH_PERCENT = 900;
/**
 * V8 counts received buffers against its small heap, and would run a full collection for every 25 MB. Letting a server's
 * heap grow by this much saves a tenth of the CPU time and costs 10 MiB of memory. Larger values save little more.
 */
const SERVER_HEAP_GROWTH_PERCENT = 250;

/** Sets the V8 flags. Call this before starting any thread. */
export function tuneV8(): void {
  setFlagsFromString(`--heap-growing-percent=${HEAP_GROWTH_PERCENT}`);
  // `buffer-release.ts` needs this flag. Setting it later would invalidate V8's compiled code.
  setFlagsFromString("--expose-gc");
  limitYoungGeneration();
  if (V8_WITH_INTERRUPT_BUDGET.test(process.versions.v8))
    setFlagsFromString(`--interrupt-budget=${INTERRUPT_BUDGET_BYTES}`);
  else if (Number.parseInt(process.versions.v8, 10) >= V8_OF_NODE_26)
    for (const [compiler, count] of Object.entries(INVOCATION_COUNTS))
      setFlagsFromString(`--invocation-count-for-${compiler}=${count}`);
}

/** A server calls this before it starts its threads. */
export function limitServerHeapGrowth(): void {
  setFlagsFromString(`--heap-growing-percent=${SERVER_HEAP_GROWTH_PERCENT}`);
}

/**
 * Stops the young generation from growing. Call this after each thread starts, which resets the growth factor to 2 for
 * the whole process.
 */
export function limitYoungGeneration(): void {
  setFlagsFromString("--semi-space-growth-factor=1");
}
