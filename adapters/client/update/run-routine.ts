/** The interpreter for the kernel's update routines (`kernel/client/update/routine.ts`). It makes no decisions. */
import type {
  TaskKind,
  TaskOf,
  UpdateNotice,
  UpdateRoutine,
  UpdateTasks,
} from "../../../kernel/client/update/routine.ts";
import { assert, unreachable } from "../../../kernel/core/base/assert.ts";
import type { MonoMs } from "../../../kernel/core/model/ids.ts";
import { createClock } from "../../runtime/clock.ts";

export type TaskPerformer<Kind extends TaskKind> = (
  request: UpdateTasks[Kind]["request"],
  stop: AbortSignal,
) => Promise<UpdateTasks[Kind]["result"]>;

type TaskPerformers = { readonly [Kind in TaskKind]?: TaskPerformer<Kind> };

/** The implementations of the steps that a routine uses. */
export type StepPerformers = TaskPerformers & {
  readonly notify?: (notice: UpdateNotice) => void;
  /** Makes the run fail with the signal's reason. */
  readonly signal?: AbortSignal;
};

/** Wraps asynchronous work in a routine. If the work fails, the whole run fails with its error. */
export function* locally<Result>(work: () => Promise<Result>): UpdateRoutine<Result> {
  const results: Result[] = [];
  yield { kind: "local", work: async () => results.push(await work()) };
  return results[0] as Result;
}

/** Runs a routine. It rejects as soon as one of its tasks does. Tasks that are still running at the end are stopped. */
export async function runUpdateRoutine<Result>(
  routine: UpdateRoutine<Result>,
  performers: StepPerformers,
): Promise<Result> {
  const clock = createClock();
  const running = new Map<TaskOf<TaskKind>, AbortController>();
  const errors: unknown[] = [];
  let resume = (): void => {};
  const { upload, signal } = performers;
  const onAbort = (): void => resume();
  signal?.addEventListener("abort", onAbort);
  const tasks: TaskPerformers = {
    ...performers,
    upload(request, stop) {
      assert(upload !== undefined, "the caller supplies a performer for every task of its routine");
      const onReport: typeof request.onReport = (report) => {
        request.onReport(report);
        resume();
      };
      return upload({ ...request, onReport }, stop);
    },
  };

  async function run<Kind extends TaskKind>(task: TaskOf<Kind>): Promise<void> {
    const stop = new AbortController();
    running.set(task, stop);
    try {
      const perform: TaskPerformer<Kind> | undefined = tasks[task.kind];
      assert(perform !== undefined, "the caller supplies a performer for every task of its routine");
      task.result = await perform(task.request, stop.signal);
    } catch (error) {
      await Promise.resolve(); // A synchronous failure must not resume the routine before it waits.
      errors.push(error);
    }
    running.delete(task);
    resume();
  }

  try {
    for (;;) {
      signal?.throwIfAborted();
      if (errors.length > 0) throw errors[0];
      const next = routine.next(clock.now().mono);
      if (next.done === true) return next.value;
      const step = next.value;
      switch (step.kind) {
        case "now":
          break;
        case "start":
          void run(step.task);
          break;
        case "stop":
          running.get(step.task)?.abort();
          break;
        case "wait":
          await new Promise<void>((done) => {
            resume = done;
            clock.setAlarm(step.until as MonoMs, done);
          });
          break;
        case "notify":
          performers.notify?.(step.notice);
          break;
        case "local":
          await step.work();
          break;
        default:
          unreachable(step);
      }
    }
  } finally {
    signal?.removeEventListener("abort", onAbort);
    clock.close();
    for (const stop of running.values()) stop.abort();
  }
}
