/** Orders problems so that root causes come before their consequences. */
import { isOfKind, type ProblemKind } from "./problem-catalog.ts";

/**
 * The problems that are often caused by another problem. For example, an isolated server has a problem for each
 * peer, and a full disk causes one for each download. Truncated lists show these last, so that they do not hide the
 * cause.
 */
const SECONDARY_KINDS: readonly ProblemKind[] = [
  "peer ADDRESS",
  "key of ADDRESS",
  "connections of ADDRESS",
  "download PATH",
  "removal of PATH",
  "cleanup of PATH",
];

export function isSecondaryProblem(about: string): boolean {
  return isOfKind(about, SECONDARY_KINDS);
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
