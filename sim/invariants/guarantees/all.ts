/** The invariants that state the guarantees of `docs/guarantees.md`, in the order in which they see each fact. */
import type { InvariantFactory } from "../invariant.ts";
import { admission } from "./admission.ts";
import { gentleActions } from "./gentle-actions.ts";
import { repairHooks } from "./repair-hooks.ts";
import { running } from "./running.ts";
import { approved } from "./approved.ts";
import { atomic } from "./atomic.ts";
import { available } from "./available.ts";
import { awaited } from "./awaited.ts";
import { compareAndSwap } from "./compare-and-swap.ts";
import { confined } from "./confined.ts";
import { confirmed } from "./confirmed.ts";
import { convergent, convergentTrees } from "./convergent.ts";
import { deleted } from "./deleted.ts";
import { durable } from "./durable.ts";
import { gated } from "./gated.ts";
import { isolated } from "./isolated.ts";
import { monotonic } from "./monotonic.ts";
import { pairDissolution } from "./pair-dissolution.ts";
import { quorate } from "./quorate.ts";
import { retained } from "./retained.ts";
import { reversible } from "./reversible.ts";
import { scrubbed } from "./scrubbed.ts";
import { seamless } from "./seamless.ts";
import { signed } from "./signed.ts";
import { undone } from "./undone.ts";
import { realPaths } from "./real-paths.ts";

export const GUARANTEES: readonly InvariantFactory[] = [
  signed,
  approved,
  atomic,
  realPaths,
  monotonic,
  durable,
  confirmed,
  awaited,
  gated,
  running,
  gentleActions,
  admission,
  repairHooks,
  reversible,
  undone,
  retained,
  deleted,
  seamless,
  compareAndSwap,
  isolated,
  confined,
  available,
  convergent,
  quorate,
  pairDissolution,
  scrubbed,
];

/** The guarantees that apply to a custom protocol (`--cast`), whose messages and database the model cannot read. */
export const TREE_GUARANTEES: readonly InvariantFactory[] = [
  signed,
  (run) => atomic({ ...run, limits: { ...run.limits, oldTreeGraceMs: 0 } }),
  monotonic,
  durable,
  confirmed,
  confined,
  convergentTrees,
];
