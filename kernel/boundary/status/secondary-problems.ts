/** Orders problems so that root causes come before their consequences. */

/**
 * Matches problems that are often caused by another problem. For example, an isolated server has a problem for each
 * peer, and a full disk causes one for each download. Truncated lists show these last, so that they do not hide the
 * cause.
 */
const SECONDARY_PROBLEM = /^(?:peer|key of|connections of|download|removal of|cleanup of) /;

export function isSecondaryProblem(about: string): boolean {
  return SECONDARY_PROBLEM.test(about);
}

/** Moves problems that are consequences of other problems to the end of the list, and otherwise preserves the order. */
export function rootCausesFirst<Each extends { readonly about: string }>(
  all: readonly Each[],
): readonly Each[] {
  return [
    ...all.filter(({ about }) => !isSecondaryProblem(about)),
    ...all.filter(({ about }) => isSecondaryProblem(about)),
  ];
}
