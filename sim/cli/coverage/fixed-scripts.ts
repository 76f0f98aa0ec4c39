/**
 * Lists the fixed scripts: the `.sim` files of regressions and of expected behaviour.
 *
 * `choose-scripts` lists the scripts that only `npm run test:full` runs. The file names those that are left out, so that a
 * new or renamed script runs in `.ci/run`.
 */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { PROJECT_DIR } from "../current-build.ts";

export type FixedScript = {
  /** The path from the project's root. */
  readonly file: string;
  readonly text: string;
  /** If true, a second run must be identical. */
  readonly twice: boolean;
  /** The number of paths whose newest accepted version no healthy server has at the end. */
  readonly excused: number;
  /** If true, every line must have an effect. */
  readonly forbidsIdleLines: boolean;
  /** If true, `.ci/run` leaves the script to `npm run test:full`. */
  readonly isDeferred: boolean;
};

export const DEFERRED_SCRIPTS_FILE = "test/simulation/deferred-scripts.txt";
const BEHAVIOUR = "test/simulation/behaviour";
export const SCRIPT_DIRECTORIES = ["test/simulation/regressions", BEHAVIOUR];

export function listFixedScripts(): readonly FixedScript[] {
  const read = (file: string): string => readFileSync(join(PROJECT_DIR, file), "utf8");
  const deferred = new Set(read(DEFERRED_SCRIPTS_FILE).split("\n"));
  const patterns = SCRIPT_DIRECTORIES.map((directory) => `${directory}/**/*.sim`);
  return globSync(patterns, { cwd: PROJECT_DIR })
    .toSorted()
    .map((file) => {
      const text = read(file);
      return {
        file,
        text,
        twice: /^\/\/ runs: twice$/m.test(text),
        excused: Number(/^\/\/ excused: (\d+)$/m.exec(text)?.[1] ?? 0),
        forbidsIdleLines: file.startsWith(BEHAVIOUR),
        isDeferred: deferred.has(file),
      };
    });
}
