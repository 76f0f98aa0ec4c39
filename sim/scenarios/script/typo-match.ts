/** Detects likely typos, for "did you mean" suggestions. */

/**
 * Returns true if the words differ by at most one inserted, deleted or changed letter, or by two adjacent letters being
 * swapped.
 */
export function isLikelyTypo(a: string, b: string): boolean {
  let at = 0;
  while (at < a.length && a[at] === b[at]) at += 1;
  const [left, right] = [a.slice(at), b.slice(at)];
  const swapped = `${left.charAt(1)}${left.charAt(0)}${left.slice(2)}`;
  return [left, left.slice(1)].includes(right.slice(1)) || [left.slice(1), swapped].includes(right);
}
