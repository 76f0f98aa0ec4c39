/**
 * The mutants that a visitor can switch on. Only the site's build compiles them in, and only into the playground's worker
 * (`docs/.vitepress/plant-bugs.ts`). Each must change a single top-level function, and need a fault before it shows.
 */

export type PlantedBug = {
  /** The name of a file in `test/simulation/mutants/`, as `--mutant` takes it. */
  readonly mutant: string;
  readonly title: string;
  /** How to reach the bug by hand. */
  readonly hint: string;
};

export type SwitchedBug = PlantedBug & {
  /** The comment of the mutant's file, which says what goes wrong. */
  readonly effect: string;
  /** Selects the bug in the worker's bundle, as in `sim/cli/mutation/active-mutants.ts`. */
  readonly versions: readonly number[];
};

export const PLANTED_BUGS: readonly PlantedBug[] = [
  {
    mutant: "exchange_not_synced",
    title: "Confirm before the flush",
    hint: "Press Deploy, wait until the servers have switched, and cut their power. Some may be lucky.",
  },
  {
    mutant: "files_not_synced",
    title: "Switch to unflushed files",
    hint: "Press Deploy, wait until a server has switched, and cut its power.",
  },
  {
    mutant: "promise_not_synced",
    title: "Leave the database unflushed",
    hint: "Press Deploy, wait until a server has switched, and cut its power.",
  },
  {
    mutant: "newest_offer_refused",
    title: "Never catch up",
    hint: "Cut a server's power, press Deploy, wait until the others have switched, and start it again.",
  },
  {
    mutant: "caught_up_during_download",
    title: "Report ready too early",
    hint: "Cut a server's power, press Deploy, wait until the others have switched, and start it again.",
  },
];
