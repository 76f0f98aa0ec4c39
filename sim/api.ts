/** The types for a file that `--invariant` loads. `docs/dev/plug-ins.md` documents them. */
export type { CheckedRun } from "./invariants/invariant.ts";
export type { Fact, Tree, Version } from "./model/facts.ts";
export type { UserInvariant, UserInvariantFactory } from "./runner/protocols/user-invariant.ts";
