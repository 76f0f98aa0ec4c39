/** Which version `ciruela watch` takes for the present one of a server. */
import { expect, test } from "vitest";
import { isLater, versionThere } from "../../adapters/cli/steps/version-there.ts";
import type { ImageId, VPath } from "../../kernel/ids.ts";

const PATH = "/site/current" as VPath;
const [OLD, NEW] = ["a", "b"].map((digit) => digit.repeat(64) as ImageId) as [ImageId, ImageId];
const signed = (image: ImageId, ...seconds: readonly number[]) => ({
  image,
  signatures: seconds.map((each) => ({ timestamp: `2026-12-21T00:00:0${each}.000Z`, signature: "" })),
});
const at = (second: number): number => Date.UTC(2026, 11, 21, 0, 0, second);

test.each([
  ["the listed one while nothing is on its way", signed(NEW, 2, 3), null, { image: NEW, signed: at(3) }],
  [
    "the one before while the listed one is on its way",
    signed(NEW, 2),
    { image_id: NEW, committed: signed(OLD, 1) },
    { image: OLD, signed: at(1) },
  ],
  ["none while the first one is on its way", signed(NEW, 2), { image_id: NEW, committed: null }, null],
  ["unknown while 0.6.12 downloads", signed(NEW, 2), { image_id: NEW }, undefined],
  ["none where the path is not listed", undefined, null, null],
  ["one without a signature", { image: NEW }, null, { image: NEW, signed: 0 }],
  ["none where the page has something else", { image: "x" }, null, null],
])("it is %s", (_, listed, arriving, version) => {
  const listing = listed === undefined ? {} : { current: listed };
  expect(versionThere(PATH, listing, arriving === null ? {} : { [PATH]: arriving })).toEqual(version);
});

test("a server that is behind another one does not bring the version before back", () => {
  const [before, now] = [
    { image: OLD, signed: 1 },
    { image: NEW, signed: 2 },
  ];
  expect([isLater(now, before), isLater(before, now)]).toEqual([true, false]);
  expect(isLater({ ...now, signed: 3 }, now)).toBe(false); // signed again
  expect(isLater({ image: OLD, signed: 3 }, now)).toBe(true); // uploaded again
  expect([isLater({ ...now, signed: 1 }, before), isLater(before, { ...now, signed: 1 })]).toEqual([
    true,
    false,
  ]);
});
