/**
 * Finds the targets in whose part of the project a directory lies, if that is not the part of the default target.
 *
 * The project file has no notion of a site's directory, so the sources stand in for it: a target is nearer if its source
 * shares more leading directories with the working directory. With `www/dist` and `docs/dist`, `docs` is nearer in all of
 * `docs/`. No target is nearer in the project's root, or than one with the same source.
 */
import { join, relative, sep } from "node:path";
import type { Target } from "./target.ts";

/** Returns the nearest targets, or none if `chosen` is as near as any. `directory` contains the project file. */
export function findNearerTargets(
  targets: readonly Target[],
  chosen: Target,
  directory: string,
  cwd: string,
): readonly Target[] {
  const namesOf = (path: string): readonly string[] => relative(directory, path).split(sep).filter(Boolean);
  const here = namesOf(cwd);
  function countSharedNames({ source }: Target): number {
    const names = namesOf(join(directory, source ?? "."));
    const different = names.findIndex((name, at) => name !== here[at]);
    return different < 0 ? names.length : different;
  }
  const most = Math.max(...targets.map(countSharedNames));
  return countSharedNames(chosen) === most ? [] : targets.filter((each) => countSharedNames(each) === most);
}
