/**
 * Compiles the playground's planted bugs into its worker, as switches that are off until a request selects one. No other bundle
 * gets this plugin, and the kernel's sources have no trace of the bugs.
 */
import { relative } from "node:path";
import type { Plugin } from "vitepress";
import { readMutant } from "../../sim/cli/mutation/mutant-file.ts";
import { createMutantSwitches } from "../../sim/cli/mutation/mutant-switching.ts";
import { PLANTED_BUGS, type SwitchedBug } from "../../sim/playground/planted-bugs.ts";

const switches = createMutantSwitches(PLANTED_BUGS.map(({ mutant }) => readMutant(mutant)));

export const SWITCHED_BUGS: readonly SwitchedBug[] = PLANTED_BUGS.map((bug) => {
  const mutant = readMutant(bug.mutant);
  const { versions, fixed } = switches.settingOf([mutant]);
  if (fixed.length > 0)
    throw new Error(`${bug.mutant} changes more than one function, so it cannot be switched`);
  return { ...bug, effect: mutant.why.replaceAll("`", ""), versions };
});

/** @param repository the directory to which the mutants' file names are relative */
export function plantBugs(repository: string): Plugin {
  return {
    name: "plant-bugs",
    enforce: "pre",
    transform(source, id) {
      const file = relative(repository, id);
      return switches.files.includes(file) ? switches.rewrite(file, source) : null;
    },
  };
}
