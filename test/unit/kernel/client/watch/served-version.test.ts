/** Tests how `ciruela watch` determines which version a server is currently serving. */
import { expect, test } from "vitest";
import { isLaterVersion, servedVersionOf } from "../../../../../kernel/client/watch/served-version.ts";
import type { ImageId } from "../../../../../kernel/core/model/ids.ts";

const [OLD, NEW] = ["a", "b"].map((digit) => digit.repeat(64) as ImageId) as [ImageId, ImageId];
const signed = (image: ImageId, ...seconds: readonly number[]) => ({
  image,
  signatures: seconds.map((each) => ({ timestamp: `2026-12-21T00:00:0${each}.000Z`, signature: "" })),
});
const at = (second: number): number => Date.UTC(2026, 11, 21, 0, 0, second);

test.each([
  ["the listed version when nothing is downloading", signed(NEW, 2, 3), null, { image: NEW, signed: at(3) }],
  [
    "the previous version while the listed one is downloading",
    signed(NEW, 2),
    { image_id: NEW, committed: signed(OLD, 1) },
    { image: OLD, signed: at(1) },
  ],
  [
    "the previous version when the listed one is pending without a download",
    { ...signed(NEW, 2), committed: signed(OLD, 1) },
    null,
    { image: OLD, signed: at(1) },
  ],
  ["null while the first version is downloading", signed(NEW, 2), { image_id: NEW, committed: null }, null],
  ["undefined while a 0.6.12 server is downloading", signed(NEW, 2), { image_id: NEW }, undefined],
  ["null for an unverified tree", { ...signed(NEW, 2), verifying: true }, null, null],
  ["null during its repair", signed(NEW, 2), { committed: { ...signed(NEW, 2), verifying: true } }, null],
  ["null for a missing tree", { ...signed(NEW, 2), missing: true }, null, null],
  ["null when the path is not listed", undefined, null, null],
  ["timestamp 0 for an unsigned version", { image: NEW }, null, { image: NEW, signed: 0 }],
  ["null for a malformed entry", { image: "x" }, null, null],
])("servedVersionOf, given a server's listing and downloads, returns %s", (_, listed, download, version) => {
  expect(servedVersionOf(listed, download)).toEqual(version);
});

test("isLaterVersion compares signing times, so `watch` does not report a lagging server's old version as new", () => {
  const [before, now] = [
    { image: OLD, signed: 1 },
    { image: NEW, signed: 2 },
  ];
  expect([isLaterVersion(now, before), isLaterVersion(before, now)]).toEqual([true, false]);
  expect(isLaterVersion({ ...now, signed: 3 }, now)).toBe(true); // the same image, re-signed
  expect(isLaterVersion({ image: OLD, signed: 3 }, now)).toBe(true); // the old image, uploaded again
  expect([
    isLaterVersion({ ...now, signed: 1 }, before),
    isLaterVersion(before, { ...now, signed: 1 }),
  ]).toEqual([true, false]);
});
