/**
 * Paired comparison of two measurements per run. Variation between runs affects both measurements alike, so pairing
 * reveals small differences that two independent samples would hide.
 */
export type PairedComparison = {
  readonly runs: number;
  readonly meanA: number;
  readonly meanB: number;
  /**
   * Mean over all runs of variant B's measurement minus variant A's. `margin` is the half-width of its 95 % confidence
   * interval.
   */
  readonly difference: number;
  readonly margin: number;
  /**
   * Number of runs in which variant B measured less than variant A. `same` and `more` count those in which it measured
   * the same or more.
   */
  readonly less: number;
  readonly same: number;
  readonly more: number;
  /** The p-value of the two-sided sign test, which ignores ties. */
  readonly chance: number;
};

const NORMAL_95 = 1.959_964;

/** Compares two variants statistically. `pairs` holds their two measurements for each run, and must not be empty. */
export function comparePairs(pairs: readonly (readonly [a: number, b: number])[]): PairedComparison {
  const runs = pairs.length;
  const mean = (values: readonly number[]): number => values.reduce((sum, each) => sum + each, 0) / runs;
  const differences = pairs.map(([a, b]) => b - a);
  const difference = mean(differences);
  const squares = differences.reduce((sum, each) => sum + (each - difference) ** 2, 0);
  const deviation = runs < 2 ? Infinity : Math.sqrt(squares / (runs - 1));
  const less = differences.filter((each) => each < 0).length;
  const more = differences.filter((each) => each > 0).length;
  return {
    runs,
    meanA: mean(pairs.map(([a]) => a)),
    meanB: mean(pairs.map(([, b]) => b)),
    difference,
    margin: runs < 2 ? Infinity : (studentQuantile(runs - 1) * deviation) / Math.sqrt(runs),
    less,
    same: runs - less - more,
    more,
    chance: signTest(less, more),
  };
}

/**
 * Returns the 97.5 % quantile of Student's t-distribution. The Cornish-Fisher expansion (Abramowitz and Stegun 26.7.5)
 * is accurate to 1 % for 3 or more degrees of freedom.
 */
function studentQuantile(degrees: number): number {
  if (degrees === 1) return 12.706;
  if (degrees === 2) return 4.303;
  const z = NORMAL_95;
  const terms = [
    (z ** 3 + z) / 4,
    (5 * z ** 5 + 16 * z ** 3 + 3 * z) / 96,
    (3 * z ** 7 + 19 * z ** 5 + 17 * z ** 3 - 15 * z) / 384,
  ];
  return terms.reduce((sum, term, at) => sum + term / degrees ** (at + 1), z);
}

/** Returns the exact p-value: the sum of both tails of a binomial distribution with p = 1/2. */
function signTest(less: number, more: number): number {
  const tosses = less + more;
  if (tosses === 0) return 1;
  let tail = 0;
  for (let heads = 0; heads <= Math.min(less, more); heads++) tail += binomialProbability(tosses, heads);
  return Math.min(1, 2 * tail);
}

/**
 * Returns the probability of exactly `heads` in `tosses` fair coin tosses. It interleaves the halvings to avoid
 * overflow.
 */
function binomialProbability(tosses: number, heads: number): number {
  let product = 1;
  let halves = tosses;
  for (let at = 1; at <= heads; at++) {
    product *= (tosses - heads + at) / at;
    while (product > 1 && halves > 0) {
      product /= 2;
      halves -= 1;
    }
  }
  return product * 2 ** -halves;
}
