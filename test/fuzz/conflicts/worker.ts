/** Worker process that checks batches of schedules for its parent. */
import { checkSchedule, type ScheduleVerdict } from "./winner-checker.ts";
import { generateSchedule } from "./schedule.ts";

export type SeedBatch = { readonly from: number; readonly count: number };

process.on("message", ({ from, count }: SeedBatch) => {
  const verdicts: ScheduleVerdict[] = [];
  while (verdicts.length < count && verdicts.at(-1)?.wrong == null)
    verdicts.push(verdictOf(from + verdicts.length));
  process.send?.(verdicts);
});
process.on("disconnect", () => process.exit());

/** Checks the schedule of one seed. A failed assertion in the kernel counts as a failure of the schedule. */
function verdictOf(seed: number): ScheduleVerdict {
  try {
    return checkSchedule(generateSchedule(seed));
  } catch (error) {
    const wrong = error instanceof Error ? (error.stack ?? error.message) : String(error);
    return { wrong, conflict: false, equalTimes: false, resigned: false };
  }
}
