/** Tests simulated hosts that process their input in fixed ticks instead of immediately. */
import { expect, test } from "vitest";
import { createTimeline } from "../../sim/world/timeline.ts";
import { createTurns } from "../../sim/world/turns.ts";

test("events that arrive during a tick run at its end, in submission order, and keep their own cause", () => {
  const timeline = createTimeline();
  const turns = createTurns(timeline, 1_000);
  const taken: unknown[] = [];
  const come = (name: string, time: number): void => {
    timeline.setCause(time);
    turns.at(time, () => taken.push([name, timeline.now(), timeline.cause()]));
  };
  come("late", 1_900);
  come("early", 1_200);
  come("in time", 1_000);
  come("next", 2_001);
  timeline.runUntil(10_000);
  expect(taken).toEqual([
    ["in time", 1_000, 1_000],
    ["late", 2_000, 1_900],
    ["early", 2_000, 1_200],
    ["next", 3_000, 2_001],
  ]);
});

/**
 * Returns how far a thread advances in steps of 100 µs before it must yield, while an unrelated event is due at 250 µs.
 */
function wayOf(length: number, planAt: number | null = null): number {
  const timeline = createTimeline();
  const turns = createTurns(timeline, length);
  let way = 0;
  timeline.at(250, () => undefined);
  timeline.at(0, () => {
    for (let time = 100; turns.proceed(time); time += 100) {
      way = time;
      if (time === planAt) timeline.after(10, () => undefined);
    }
  });
  timeline.runUntil(5_000);
  return way;
}

test("a thread runs ahead of other events until the tick ends, but not past an event that it scheduled itself", () => {
  expect(wayOf(0)).toBe(200);
  expect(wayOf(1_000)).toBe(1_000);
  expect(wayOf(1_000, 400)).toBe(400);
});
