/**
 * Run-time state that selects the active mutants in a bundle prepared by `mutant-switching.ts`. Generated code reads `versions`
 * and `memos` by name, so they must not be renamed.
 */

/**
 * For each mutated function, the index of the copy that currently runs. Zero or a missing entry selects the unmodified
 * function.
 */
export const versions: number[] = [];
/** Kernel caches that persist from one run to the next. */
export const memos: { clear(): void }[] = [];

/** Selects which copy of each mutated function runs. Returns true if the selection changed. */
export function setActiveMutants(wanted: readonly number[]): boolean {
  if (wanted.join() === versions.join()) return false;
  versions.splice(0, versions.length, ...wanted);
  for (const memo of memos) memo.clear(); // a mutant may have corrupted the cache
  return true;
}
