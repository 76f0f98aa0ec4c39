/**
 * Run-time state that selects the active mutants in a bundle prepared by `mutant-switching.ts`. Generated code reads `versions`
 * and `memos` by name, so they must not be renamed.
 */

/** Index of the active variant of each mutated function. Zero or a missing entry selects the original. */
export const versions: number[] = [];
/** Kernel caches that persist from one run to the next. */
export const memos: { clear(): void }[] = [];

/** Activates the given function variants. Returns true if the selection changed. */
export function setActiveMutants(wanted: readonly number[]): boolean {
  if (wanted.join() === versions.join()) return false;
  versions.splice(0, versions.length, ...wanted);
  for (const memo of memos) memo.clear(); // a mutant may have corrupted the cache
  return true;
}
