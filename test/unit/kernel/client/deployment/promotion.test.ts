/** Tests which version `promote` takes from its source, and when it refuses that version. */
import { expect, test } from "vitest";
import { judgeFindings } from "../../../../../kernel/client/deployment/guards.ts";
import { planPromotion } from "../../../../../kernel/client/deployment/plan.ts";

const versionOf = (image, facts = {}) => ({
  image,
  timestamp: 2,
  isPresent: false,
  isUnverified: false,
  afterFailed: false,
  isRevoked: false,
  ...facts,
});

const plan = (versions, named = null, server = {}, silent = []) =>
  planPromotion(
    "/site/a",
    { versions, responding: [{ versions, ...server }], silent, historyServerCount: 1 },
    named,
  );
const judge = (...args) => judgeFindings("promote", plan(...args).findings);

test("takes the live version, and the author's build of a derived one", () => {
  const [build, kept] = [versionOf("b1"), versionOf("a1")];
  expect(plan([kept]).kind).toBe("no_live_version");
  expect(plan([kept, versionOf("c1", { isPresent: true })]).version.image).toBe("c1");
  expect(plan([versionOf("d1", { isPresent: true, source: build }), kept]).version).toBe(build);
});

test.each([
  [{}, undefined],
  [{ isRevoked: true }, "revoked"],
  [{ isUnverified: true }, "unverified"],
  [{ afterFailed: true }, "unverified"],
  [{ isAfterPending: true }, "unverified"],
])("judges a live version with %o as %s, unless the user names it", (facts, guard) => {
  const versions = [versionOf("c1", { isPresent: true, ...facts }), versionOf("a1", { afterFailed: true })];
  expect(judge(versions).refused?.guard).toBe(guard);
  expect(judge(versions, "c").refused).toBeUndefined();
});

test("refuses a version whose hook is still running on an older server", () => {
  const server = { afterPending: [{ path: "/site/a", image: "c1" }] };
  expect(judge([versionOf("c1", { isPresent: true })], null, server).refused.guard).toBe("unverified");
});

test("warns if half of the source's servers have not responded", () => {
  expect(judge([versionOf("c1", { isPresent: true })], null, {}, [{}]).warnings).toMatchObject([
    { guard: "stale" },
  ]);
});
