/** Worker process that checks batches of schedules for its parent. */
import { judgeSchedule, type Verdict } from "./judge.ts";
import { planSchedule } from "./plan.ts";

export type Task = { readonly from: number; readonly count: number };

process.on("message", ({ from, count }: Task) => {
  const verdicts: Verdict[] = [];
  while (verdicts.length < count && verdicts.at(-1)?.wrong == null)
    verdicts.push(verdictOf(from + verdicts.length));
  process.send?.(verdicts);
});
process.on("disconnect", () => process.exit());

/** Checks the schedule of one seed. A failed assertion in the kernel counts as a failure of the schedule. */
function verdictOf(seed: number): Verdict {
  try {
    return judgeSchedule(planSchedule(seed));
  } catch (error) {
    const wrong = error instanceof Error ? (error.stack ?? error.message) : String(error);
    return { wrong, conflict: false, equalTimes: false, resigned: false };
  }
}
