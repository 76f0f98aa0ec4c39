/**
 * Tests that the problem list is bounded, and that thousands of problems of one kind cannot hide those of another.
 *
 * @module-tag ci
 */
import { problemSaying } from "../../../../../support/problems.ts";
import { expect, test } from "vitest";
import type { ProblemSubject } from "../../../../../../kernel/boundary/status/problem-catalog.ts";
import { setProblem } from "../../../../../../kernel/server/state/monitoring/problems.ts";
import {
  createRig,
  foundImage,
  imageOf,
  keepList,
  pathOf,
  stateOf,
  START_WALL_MS,
} from "../../../node-rig.ts";
import { createStory } from "../../../../../support/story/interpreter.ts";

/**
 * Returns a server with a full problem list. As after restoring an old backup, 1,200 of its images are older than their
 * high-water marks.
 */
function rigWithFullProblemList() {
  const rig = createRig({ settings: { autoClean: true, keepListFile: "/etc/keep" } });
  const published = { image: imageOf(5_000), timestamp: START_WALL_MS + 5 };
  const names = Array.from({ length: 1_200 }, (_, at) => `v${at}`);
  rig.start(
    names.map((name, at) => foundImage(pathOf(name), stateOf(imageOf(at + 1), START_WALL_MS), { published })),
  );
  expect([...rig.node.problems.list.keys()].filter((about) => about.startsWith("start: "))).toHaveLength(
    1_000,
  );
  const lines = (word: string) =>
    rig.all.filter(
      (each) =>
        each.kind === "trace" && each.mark === "problem" && String(each.fields["what"]).includes(word),
    ).length;
  return { rig, lines };
}

test("a problem list that is full of start-up problems still accepts a problem with a keep list, and logs it once", () => {
  const { rig, lines } = rigWithFullProblemList();
  rig.feed(keepList(null));
  for (let minute = 0; minute < 60; minute++) rig.wait(60_000);
  expect([rig.node.problems.list.has("keep list of site"), lines("keep")]).toEqual([true, 1]);
});

test("the message of an existing problem is updated even when the problem list is full", () => {
  const { rig } = rigWithFullProblemList();
  for (const why of ["peers.txt:1: wrong", "peers.txt:9: wrong"]) {
    rig.feed({ kind: "files_kept", files: "peers", why });
    expect(rig.node.problems.list.get("peers")?.what).toBe(why);
  }
});

test("the problem list silently drops further problems of a kind that has reached its limit, but still accepts other kinds", () => {
  const { rig, lines } = rigWithFullProblemList();
  const older = "start: /site/one-more";
  const report = (about: ProblemSubject, message: string) => {
    setProblem(rig.node, about, message === null ? null : problemSaying(message));
    rig.wait(1_000);
  };
  for (let time = 0; time < 10; time++) report(older, "one more");
  expect([rig.node.problems.list.has(older), lines("one more")]).toEqual([false, 0]);
  for (let time = 0; time < 10; time++) report("damage of /site/v1", "lost blocks");
  expect([rig.node.problems.list.has("damage of /site/v1"), lines("lost blocks")]).toEqual([true, 1]);
});

test("adding 100,000 start-up problems to a full problem list takes less than three seconds", () => {
  const { rig } = rigWithFullProblemList();
  const start = process.cpuUsage();
  for (let at = 0; at < 100_000; at++)
    setProblem(rig.node, `start: /site/more-${at}`, problemSaying("older"));
  // Recounting the list for each problem would take many seconds.
  expect(process.cpuUsage(start).user / 1_000).toBeLessThan(3_000);
});

test.each([
  ["changes only in its numbers", (at: number) => `${at} of 900 images are away for ${at}s (${at}.5 MiB)`, 1],
  ["alternates between two texts", (at: number) => (at % 2 === 0 ? "no_space" : "io"), 2],
  ["is different each time", (at: number) => `file${at}: io`, 8],
])("does not flood the log when an ongoing problem's message %s", (_, textAt, lines) => {
  const script = createStory("start; watch log:problem log:problem_over");
  for (let at = 0; at < 50; at++) {
    setProblem(script.scene.rig.node, "download /site/a", problemSaying(textAt(at)));
    script.run("wait 1s");
  }
  expect(script.lines).toHaveLength(lines);
});
