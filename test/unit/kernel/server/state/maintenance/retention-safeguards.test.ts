/** Tests the boundaries of the safeguards that suspend `auto-clean`. */
import { expect, test } from "vitest";
import type { MonoMs, Now, UnixMs, VPath } from "../../../../../../kernel/core/model/ids.ts";
import {
  checkClock,
  checkClockAtStartup,
  createRetentionClock,
  isClockTrusted,
} from "../../../../../../kernel/server/state/maintenance/retention-clock.ts";
import {
  createKeepListState,
  evaluateKeepList,
  isProtectedByList,
  updateKeepList,
} from "../../../../../../kernel/server/state/maintenance/retention-keep-list.ts";
import { namesKeptWithOffers } from "../../../../../../kernel/server/state/maintenance/retention.ts";
import { createStory } from "../../../../../support/story/interpreter.ts";
import { pathOf, START_WALL_MS } from "../../../node-rig.ts";

const MONTH_MS = 30 * 86_400_000;
const nowAt = (mono: number, jumpMs = 0): Now => ({ mono, wall: START_WALL_MS + mono + jumpMs }) as Now;

test.each([
  [-60_001, 60_001],
  [-60_000, 0],
  [MONTH_MS, 0],
  [MONTH_MS + 1, 600_000],
])("trusts the clock after a downtime of %i ms from %i ms on", (downtimeMs, from) => {
  const clock = createRetentionClock(nowAt(0, MONTH_MS));
  expect(checkClockAtStartup(clock, (START_WALL_MS - downtimeMs) as UnixMs, nowAt(0)) === null).toBe(
    from === 0,
  );
  for (const time of [0, 60_000, 60_001, 599_999, 600_000]) {
    expect(checkClock(clock, nowAt(time)).kind).toBe(time >= from ? "steady" : "paused");
    expect(isClockTrusted(clock, nowAt(time))).toBe(time >= from);
  }
});

test.each([
  [60_000, "steady"],
  [60_001, "set"],
  [-60_001, "set"],
])("tolerates a clock jump of at most a minute: %i ms", (jumpMs, kind) => {
  const [clock, now] = [createRetentionClock(nowAt(5)), nowAt(10, jumpMs)];
  expect([isClockTrusted(clock, now), checkClock(clock, now).kind]).toEqual([kind === "steady", kind]);
});

test.each([
  ["b\n", 120_000],
  ["b\nc\n", 121_000],
  ["c\nd\n", 120_000],
])("extends a delisted path's protection only while the list grows: %j", (text, until) => {
  const list = createKeepListState({ key: "site", numLevels: 1, roots: [] });
  const isProtectedAfter = (content: string, time: number): boolean => {
    updateKeepList(list, list.location, { kind: "text", text: content });
    evaluateKeepList(list, { has: () => true, in: () => [] }, true, time as MonoMs);
    return isProtectedByList(list, pathOf("a"));
  };
  expect([isProtectedAfter("a\n", 0), isProtectedAfter("b\n", 0), isProtectedAfter(text, 1_000)]).toEqual([
    true,
    true,
    true,
  ]);
  expect([until - 1, until].map((time) => isProtectedAfter("b\n", time))).toEqual([true, false]);
});

test.each([
  ["keeplist", ["new"]],
  ["keeplist unread=true", ["a", "new"]],
  ["keeplist a b; keeplist none", ["a", "new"]],
])("accepts updates of a stored path that only a safeguard protects: %s", (commands, names) => {
  const { node } = createStory(
    "has a A@0; start autoClean=true keepMin=1 keepMax=1 keepListFile=/keep",
    commands,
  ).scene.rig;
  const offered = ["a", "b", "new"].map((name, since) => ({ name, since }));
  expect(
    namesKeptWithOffers(node.retention, "/site" as VPath, node.config.directories[0]!, node, offered),
  ).toEqual(new Set(names));
});
