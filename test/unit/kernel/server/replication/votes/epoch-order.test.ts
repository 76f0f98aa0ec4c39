import { expect, test } from "vitest";
import { compareEpochs } from "../../../../../../kernel/server/replication/votes/epoch-order.ts";

const epochOf = (number, cluster, seats, more = {}) => ({
  number,
  cluster,
  id: `${number} ${seats}`,
  previous: null,
  isForced: false,
  replaces: [],
  members: seats.split(" ").map((machine) => ({ machine, token: machine })),
  ...more,
});
const [current, legacy] = [epochOf(5, "prod", "a b c"), epochOf(5, null, "a b c")];
const reset = { isForced: true, previous: current };

test.each([
  ["a successor with other members", epochOf(9, "prod", "x y z"), current, "newer", "newer"],
  ["a predecessor", epochOf(2, "prod", "x"), current, "older", "older"],
  ["our epoch without its cluster ID", legacy, current, "same", "same"],
  ["another cluster", epochOf(9, "test", "x"), current, "foreign", "foreign"],
  ["the first epoch that we see", current, null, "foreign", "newer"],
  [
    "a reset from an old backup",
    epochOf(2, "new", "x", { ...reset, replaces: ["prod"] }),
    current,
    "foreign",
    "newer",
  ],
  [
    "a reset of an older release's backup",
    epochOf(6, "new", "x", { ...reset, replaces: ["4 a"] }),
    legacy,
    "foreign",
    "newer",
  ],
  [
    "a successor of a reset that shares our seats",
    epochOf(7, "new", "a b c", { replaces: ["4 a"] }),
    legacy,
    "foreign",
    "newer",
  ],
  ["a forced list that shares our seats", epochOf(6, "new", "a b c", reset), legacy, "foreign", "newer"],
  ["the assignment of a cluster ID", epochOf(6, "prod", "a b c"), legacy, "newer", "newer"],
  ["an older release's unrelated list", epochOf(9, null, "x y"), legacy, "foreign", "newer"],
  [
    "an older release's rival of an identified cluster",
    epochOf(9, null, "x y"),
    current,
    "foreign",
    "foreign",
  ],
])("classifies %s, with and without mutual listing", (_, theirs, ours, oneWay, mutual) => {
  expect([false, true].map((isMutual) => compareEpochs(theirs, ours, isMutual))).toEqual([oneWay, mutual]);
});
