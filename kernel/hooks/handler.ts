/** What the queue of `running.ts` asks about an event. Each event answers in a file of its own. */
import type { HookRun } from "../effect.ts";
import type { HookEvent } from "../hook-events.ts";
import type { HookEnd } from "../hook-report.ts";
import type { NodeState } from "../node/state.ts";
import type { Due } from "./state.ts";

export type Handler<Event extends HookEvent> = {
  /** The tree that the command runs on; null when nothing waits for the command any more. */
  subjectOf(node: NodeState, due: Due<Event>): Pick<HookRun, "image" | "old" | "stage"> | null;
  /** True keeps the command in the queue. */
  mustWait?(node: NodeState, due: Due<Event>): boolean;
  /** Its turn has come. True: the result is known without the command, and has been acted on. */
  settle?(node: NodeState, due: Due<Event>): boolean;
  /** The command starts now. */
  begins?(node: NodeState, due: Due<Event>): void;
  /** @param end  null: the directory has no such hook */
  ended(node: NodeState, due: Due<Event>, end: HookEnd | null): void;
};
