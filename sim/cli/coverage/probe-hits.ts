/** Reads the probes of `line-probes.ts` from the V8 coverage of one run. */
import { partitionPoint } from "../../../kernel/core/base/binary-search.ts";
import type { WorkerCoverage } from "./worker-protocol.ts";

/** Returns the magnitude of each probe's execution count: 0 for none, 1 for one, 2 for up to three, and so on. */
export function readProbes(coverage: WorkerCoverage, offsets: readonly number[]): Uint8Array {
  const indexOf = (offset: number): number =>
    partitionPoint(0, offsets.length, (at) => (offsets[at] ?? 0) < offset);
  const magnitudes = new Uint8Array(offsets.length);
  // V8 lists each function and block after the one that encloses it, so the more precise count overwrites the outer one.
  for (const { ranges } of coverage)
    for (const { count, startOffset, endOffset } of ranges)
      magnitudes.fill(32 - Math.clz32(count), indexOf(startOffset), indexOf(endOffset));
  return magnitudes;
}
