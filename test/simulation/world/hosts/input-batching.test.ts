/** Tests simulated hosts that process their input in fixed ticks instead of immediately. */
import { expect, test } from "vitest";
import { createTimeline } from "../../../../sim/world/hosts/timeline.ts";
import { createInputBatcher } from "../../../../sim/world/hosts/input-batching.ts";

test("the input batcher delivers events at the end of their tick, in submission order, and preserves which event caused each", () => {
  const timeline = createTimeline();
  const turns = createInputBatcher(timeline, 1_000);
  const handled: unknown[] = [];
  const deliver = (name: string, time: number): void => {
    timeline.setCause(time);
    turns.at(time, () => handled.push([name, timeline.now(), timeline.cause()]));
  };
  deliver("late", 1_900);
  deliver("early", 1_200);
  deliver("in time", 1_000);
  deliver("next", 2_001);
  timeline.runUntil(10_000);
  expect(handled).toEqual([
    ["in time", 1_000, 1_000],
    ["late", 2_000, 1_900],
    ["early", 2_000, 1_200],
    ["next", 3_000, 2_001],
  ]);
});

/**
 * Returns how far a thread advances in steps of 100 µs before it must yield, while an unrelated event is due at 250 µs.
 */
function timeReached(length: number, scheduleAt: number | null = null): number {
  const timeline = createTimeline();
  const turns = createInputBatcher(timeline, length);
  let reached = 0;
  timeline.at(250, () => undefined);
  timeline.at(0, () => {
    for (let time = 100; turns.proceed(time); time += 100) {
      reached = time;
      if (time === scheduleAt) timeline.after(10, () => undefined);
    }
  });
  timeline.runUntil(5_000);
  return reached;
}

test("a simulated thread may advance time to the end of the current tick, but not past an event that it scheduled itself", () => {
  expect(timeReached(0)).toBe(200);
  expect(timeReached(1_000)).toBe(1_000);
  expect(timeReached(1_000, 400)).toBe(400);
});
