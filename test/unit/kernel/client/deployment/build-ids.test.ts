/** Tests that a build has one ID in all its images, and that the ID selects it. */
import { expect, test } from "vitest";
import { buildIdOfTree, isAddingAssets } from "../../../../../kernel/client/deployment/build-ids.ts";
import { buildHistory, findRelease, findVersion } from "../../../../../kernel/client/deployment/history.ts";
import { imageIdOf, planRetention } from "../../../../../kernel/client/deployment/retain/retain-plan.ts";
import { mergeReleaseHistories } from "../../../../../kernel/client/survey/release-history.ts";
import { indexOf, serverOf, versionOf } from "../update/scripted-routine.ts";

const imageOf = (image, id, timestamp, facts = {}) =>
  versionOf(image, { timestamp, release: { id, isDerived: image.startsWith("d") }, ...facts });
const KEPT = { isPresent: false };
const historyOf = (servers) => buildHistory(servers, mergeReleaseHistories(servers), [], false);

test("every image of a build has the ID that the build has without `retain`", () => {
  const [first, second] = ["1.js", "2.js"].map((name) => {
    const tree = indexOf("", name);
    return { ...tree, hashes: new Uint8Array(32) };
  });
  const policy = { patterns: ["*.js"], periodMs: 1_000 };
  const plan = planRetention({ base: first, build: second, policy, liveSince: 0, now: 0, isDerived: false });
  expect(imageIdOf(plan.next)).not.toBe(imageIdOf(second));
  expect([plan.interim, plan.next].map(buildIdOfTree)).toEqual([first, second].map(imageIdOf));
});

test("a build's ID selects its release, and the image that its author deployed", () => {
  const versions = [imageOf("d1", "b1", 30), imageOf("a2", "b2", 20, KEPT), imageOf("a1", "b1", 10, KEPT)];
  const history = historyOf([serverOf(1, null, { versions })]);
  expect(["b1", "b2", "a1"].map((id) => findRelease(history, id).image)).toEqual(["d1", "a2", "d1"]);
  expect(["b1", "d1"].map((id) => findVersion(history, id).image)).toEqual(["a1", "d1"]);
  expect(findRelease(history, "b").kind).toBe("ambiguous");
});

test("a build's ID is not ambiguous while the servers serve two of its images", () => {
  const servers = [imageOf("d1", "b1", 30), imageOf("a1", "b1", 10)].map((version, at) =>
    serverOf(at + 1, null, { versions: [version] }),
  );
  expect(findRelease(historyOf(servers), "b1").image).toBe("d1");
});

test.each([
  ["b1", true],
  ["b2", false],
])("a download of the build %s over b1 only adds assets: %s", (id, expected) => {
  const holdings = [{ image: "d1", state: "downloading", release: { id } }];
  const server = serverOf(1, null, { versions: [imageOf("a1", "b1", 10)], holdings });
  expect(isAddingAssets([server], "d1")).toBe(expected);
});
