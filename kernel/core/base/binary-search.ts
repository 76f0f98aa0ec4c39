/**
 * Binary search. Returns the first position from `from` up to `end` at which `isBefore` is false, or `end` if there is
 * none. `isBefore` must be true for a prefix of the range and false for the rest.
 *
 * Searches that run for every block or index entry have their own loops, which avoid the indirect call.
 */
export function partitionPoint(from: number, end: number, isBefore: (at: number) => boolean): number {
  let low = from;
  let high = end;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}
