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

/** `versions` selects the bug in the worker's bundle, as in `sim/cli/mutation/active-mutants.ts`. */
export type SwitchedBug = PlantedBug & { readonly versions: readonly number[] };

export const PLANTED_BUGS: readonly PlantedBug[] = [
  {
    mutant: "exchange_not_synced",
    title: "Confirm before the flush",
    hint: "Deploy, and then cut the power of each server. Some may be lucky.",
  },
  {
    mutant: "files_not_synced",
    title: "Switch to unflushed files",
    hint: "Deploy, and then cut a server's power.",
  },
  {
    mutant: "promise_not_synced",
    title: "Leave the database unflushed",
    hint: "Deploy, and then cut a server's power.",
  },
  {
    mutant: "newest_offer_refused",
    title: "Never catch up",
    hint: "Cut a server's power, deploy, and start the server again.",
  },
  {
    mutant: "caught_up_during_download",
    title: "Report ready too early",
    hint: "Cut a server's power, deploy, and start the server again.",
  },
];
