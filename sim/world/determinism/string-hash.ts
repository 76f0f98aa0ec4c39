/**
 * A 64-bit non-cryptographic string hash. Hashes of short strings are cached for the whole process, which does not
 * affect results.
 */

export type Hash64 = { readonly low: number; readonly high: number };

const CACHE_ENTRIES_MAX = 16_384;
const CACHED_LENGTH_MAX = 128;

const cache = new Map<string, Hash64>();

export function hashString(text: string): Hash64 {
  const cached = cache.get(text);
  if (cached !== undefined) return cached;
  const hash = computeHash(text);
  if (text.length > CACHED_LENGTH_MAX) return hash;
  if (cache.size >= CACHE_ENTRIES_MAX) cache.clear();
  cache.set(text, hash);
  return hash;
}

function computeHash(text: string): Hash64 {
  let low = Math.imul(text.length ^ 0x2545f491, 0x85ebca6b);
  let high = 0x5bd1e995;
  for (let at = 0; at < text.length; at++) {
    low = Math.imul(low ^ text.charCodeAt(at), 0x85ebca6b);
    low = (low << 15) | (low >>> 17);
    high = (Math.imul(high, 0xc2b2ae35) + low) | 0;
  }
  return { low, high };
}
