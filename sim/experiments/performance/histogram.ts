/** Summarises measured values as quantiles and bucket counts. */

export type Histogram = {
  readonly count: number;
  /** Returns the nearest-rank quantile for `share` between 0 and 1, or null if there are no values. */
  quantile(share: number): number | null;
  readonly max: number | null;
  /**
   * Counts the values in each bucket, given ascending inclusive upper bounds. A final bucket counts values above all
   * bounds.
   */
  between(bounds: readonly number[]): readonly number[];
};

export function createHistogram(values: readonly number[]): Histogram {
  const sorted = values.toSorted((a, b) => a - b);
  return {
    count: sorted.length,
    quantile: (share) => sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)] ?? null,
    max: sorted.at(-1) ?? null,
    between: (bounds) =>
      [...bounds, Infinity].map(
        (max, at) => sorted.filter((value) => value > (bounds[at - 1] ?? -Infinity) && value <= max).length,
      ),
  };
}
