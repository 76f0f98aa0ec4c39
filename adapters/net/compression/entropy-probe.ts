/**
 * Recognises data that is already compressed or encrypted, by counting the distinct byte values in a few samples. The
 * probe reads at most 4 KiB, whereas even the fastest brotli level would read and copy everything.
 */

const SAMPLE_BYTES = 256;
const SAMPLES_MAX = 16;
/**
 * A sample of random bytes has 162 distinct values, with a standard deviation of 5. Text has fewer than 100, and
 * machine code rarely more than 130.
 */
const RANDOM_DISTINCT_MIN = 138;

const seen = new Uint8Array(256);

/** Returns true if every sample looks random. */
export function looksIncompressible(bytes: Uint8Array): boolean {
  const samples = Math.min(SAMPLES_MAX, Math.floor(bytes.length / SAMPLE_BYTES));
  for (let sample = 0; sample < samples; sample++) {
    // Sample the middle of each stretch, because the header of a compressed file does not look random.
    const from = Math.floor(((sample + 0.5) * bytes.length) / samples - SAMPLE_BYTES / 2);
    if (countDistinct(bytes, from) < RANDOM_DISTINCT_MIN) return false;
  }
  return samples > 0;
}

function countDistinct(bytes: Uint8Array, from: number): number {
  seen.fill(0);
  let count = 0;
  for (let at = from; at < from + SAMPLE_BYTES; at++) {
    const byte = bytes[at] as number;
    count += 1 - (seen[byte] as number);
    seen[byte] = 1;
  }
  return count;
}
