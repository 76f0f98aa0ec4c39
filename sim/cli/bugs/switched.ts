/** The switches of a program that `switches.ts` has prepared. Its functions read them at each call. */

/** For each function with bugs, the number of the version that runs; without one, the function as it is. */
export const versions: number[] = [];
/** What the kernel remembers from one run to the next. */
export const memos: { clear(): void }[] = [];

/** @returns whether anything has changed */
export function setSwitches(wanted: readonly number[]): boolean {
  if (wanted.join() === versions.join()) return false;
  versions.splice(0, versions.length, ...wanted);
  for (const memo of memos) memo.clear(); // a bug may have left something wrong there
  return true;
}
