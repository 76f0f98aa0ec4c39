/** The interface between the hook queue (`queue.ts`) and each kind of hook, which implements it in its own file. */
import type { HookRun } from "../../../boundary/effect.ts";
import type { HookEvent } from "../../../core/model/hook-events.ts";
import type { HookOutcome } from "../../../core/model/hook-report.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { HookJob } from "../../state/releases/hooks.ts";

export type HookHandler<Event extends HookEvent> = {
  /** Returns the tree to run the hook on, or null if the hook is no longer needed. */
  targetOf(node: NodeState, job: HookJob<Event>): Pick<HookRun, "image" | "old" | "stage"> | null;
  /** Returns true if the hook must stay in the queue for now. */
  mustWait?(node: NodeState, job: HookJob<Event>): boolean;
  /**
   * Called before the hook runs. Returns true if the result was already known and has been applied, so the hook is
   * skipped.
   */
  tryResolve?(node: NodeState, job: HookJob<Event>): boolean;
  /** Called just before the hook's process starts. */
  onStart?(node: NodeState, job: HookJob<Event>): void;
  /** Called when the hook has finished. `outcome` is null if the directory has no such hook configured. */
  onFinish(node: NodeState, job: HookJob<Event>, outcome: HookOutcome | null): void;
};
