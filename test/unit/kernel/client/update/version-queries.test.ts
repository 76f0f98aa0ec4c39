/** Tests the evidence from which a change concludes that a version is committed, or still in a rollout. */
import { expect, test } from "vitest";
import { createVersionQueries } from "../../../../../kernel/client/update/mount-commit.ts";
import { isRollingOut } from "../../../../../kernel/client/update/read-base.ts";
import { failedRead, readOf, runScripted, serverOf, serving, versionOf } from "./scripted-routine.ts";

const queries = createVersionQueries({ path: "/k/a", entryPoints: ["n1"] });
const listing = (facts, ...others) => serverOf(1, "a", { versions: [versionOf("a", facts), ...others] });
const fetching = (hold) =>
  serverOf(2, null, { holdings: [{ image: "a", state: "downloading", since: "", hold }] });
const FALLBACK = versionOf("z", { timestamp: 2, isPresent: false });

test("an attempt counts as made only on the voters' verdict", () => {
  const reads = [
    ...["made", "lost", "unknown"].map((verdict) => readOf(undefined, { verdict })),
    failedRead("deadline"),
  ];
  const runs = reads.map((read) => runScripted(queries.wasMade({ id: "i", after: 5 }), { read: [read] }));
  expect(runs.map(({ result }) => result)).toEqual([true, false, null, false]);
  expect(runs[0].requests("read")).toMatchObject([{ wantsNewest: true, attempt: { id: "i", first: 6 } }]);
});

test.each([
  ["committed", true, false, false, serving("a", "a", "b")],
  ["minority", false, false, false, serving("a", "b", "b")],
  ["undecided", true, false, false, [listing(), serverOf(2, "a", { features: ["votes"] })]],
  ["committed", false, false, false, [listing({ isPresent: false, isTakenBack: true })]],
  ["committed", true, true, false, [listing({ isRevoked: true })]],
  ["committed", true, false, false, [listing({}, { ...FALLBACK, isRevoked: true })]],
  ["committed", true, true, false, [listing({ isUnverified: true })]],
  ["committed", true, true, true, [listing({ isUnverified: true }, FALLBACK)]],
  ["committed", true, false, false, [listing(), fetching()]],
  ["committed", true, true, true, [listing(), fetching({ waitsFor: ["n1"] })]],
  ["minority", false, true, true, [listing(), fetching(), fetching()]],
])("a version is %s, was committed (%s), needs a check (%s) and is rolling out (%s) (%#)", (...row) => {
  const servers = row.pop();
  const routines = [queries.standingOf("a"), queries.wasCommitted(["a"]), queries.surveyMounted("a")];
  const [standing, wasCommitted, mounted] = routines.map(
    (each) => runScripted(each, { survey: [servers] }).result,
  );
  expect([standing, wasCommitted, mounted.needsCheck, isRollingOut(servers, "a")]).toEqual(row);
});
