import { expect, test } from "vitest";
import { judgeAttempt } from "../../../../../../kernel/server/replication/votes/outcome.ts";

const version = (timestamp, image = `image ${timestamp}`) => ({ timestamp, image });
const grant = (timestamp, base, attempt, image?) => ({
  version: version(timestamp, image),
  base: version(base),
  attempt,
});
const voter = (grants, counted = [], forgotten = 0) => ({
  record: {
    path: "/site/a",
    reserved: Math.max(0, ...grants.map((each) => each.version.timestamp)),
    base: null,
    grants,
    forgotten,
  },
  counted,
  arriving: null,
  isHeld: false,
});
const judge = (...all) => judgeAttempt({ size: 3, all }, { id: "ours", first: 10, last: 10 });

const OURS = grant(10, 2, "ours");
const CHILD = grant(12, 10, "child");
const RIVAL = grant(12, 2, "rival");
const [V10, V12] = [version(10), version(12)];

test.each([
  ["made", "a majority has counted it", [voter([OURS], [V10]), voter([], [V10])]],
  ["made", "a decided version descends from it", [voter([OURS, CHILD], [V12]), voter([CHILD], [V12])]],
  [
    "made",
    "one voter was read before it granted the decided descendant",
    [voter([OURS]), voter([OURS, CHILD], [V12]), voter([OURS], [V12])],
  ],
  [
    "made",
    "new voters have inherited two grants of a descendant",
    [1, 2].map(() => voter([OURS, CHILD, grant(12, 10, "twin")], [V12])),
  ],
  [
    "blocked",
    "new voters have inherited a greater rival with its timestamp",
    [1, 2].map(() => voter([OURS, grant(10, 2, "rival", "zz")])),
  ],
  ["open", "only a minority has counted it", [voter([OURS], [V10]), voter([OURS])]],
  [
    "blocked",
    "a later reservation keeps a voter from counting it",
    [voter([OURS], [V10]), voter([OURS, RIVAL])],
  ],
  ["blocked", "a rival is not decided yet", [voter([OURS, RIVAL], [V12]), voter([OURS, RIVAL])]],
  ["lost", "a decided rival skips it", [voter([OURS, RIVAL], [V12]), voter([RIVAL], [V12])]],
  ["lost", "a decided unconditional upload replaces it", [voter([OURS], [V12]), voter([OURS], [V12])]],
  ["lost", "a majority never granted it", [voter([]), voter([]), voter([OURS])]],
  ["unknown", "the voters have forgotten the grants", [voter([], [V12], 12), voter([], [V12], 12)]],
])("a change is %s if %s", (verdict, _, voters) => {
  expect(judge(...voters)).toBe(verdict);
});

test("of two equal changes with one timestamp, only the one that a majority granted is made", () => {
  const twin = grant(10, 2, "twin");
  expect(judge(voter([OURS], [V10]), voter([twin], [V10]))).toBe("open");
  expect(judge(voter([OURS], [V10]), voter([twin], [V10]), voter([twin], [V10]))).toBe("lost");
  expect(judge(voter([OURS], [V10]), voter([twin], [V10]), voter([OURS], [V10]))).toBe("made");
  expect(judge(...[1, 2, 3].map(() => voter([OURS, twin], [V10])))).toBe("unknown");
});
