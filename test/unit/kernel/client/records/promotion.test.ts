/** Tests which version `promote` takes from its source, and when it refuses that version. */
import { expect, test } from "vitest";
import { findLiveBuild, judgePromotion } from "../../../../../kernel/client/records/promotion.ts";

const versionOf = (image, facts = {}) => ({
  image,
  isPresent: false,
  isUnverified: false,
  afterFailed: false,
  isRevoked: false,
  ...facts,
});

test("takes the live version, and the author's build of a derived one", () => {
  const [build, kept] = [versionOf("b1"), versionOf("a1")];
  expect(findLiveBuild([kept])).toBeNull();
  expect(findLiveBuild([kept, versionOf("c1", { isPresent: true })])?.image).toBe("c1");
  expect(findLiveBuild([versionOf("d1", { isPresent: true, source: build }), kept])).toBe(build);
});

test.each([
  [{}, null],
  [{ isRevoked: true }, "revoked_signer"],
  [{ isUnverified: true }, "unverified_base"],
  [{ afterFailed: true }, "unverified_base"],
])("judges a live version with %o as %s, unless the user names it", (facts, reason) => {
  const live = versionOf("c1", { isPresent: true, ...facts });
  const versions = [live, versionOf("a1", { afterFailed: true })];
  expect(judgePromotion(versions, live, null)).toBe(reason);
  expect(judgePromotion(versions, live, "c")).toBeNull();
});
