import { expect, test } from "vitest";
import {
  clearRetryBackoffs,
  isInRetryBackoff,
  startRetryBackoff,
  takeExpiredBackoffs,
} from "../../../../../../kernel/server/state/replication/retry-backoff.ts";

const VERSION = { image: "A", timestamp: 5 };

function abort(reason, shortage = null) {
  const downloads = { backoffs: new Map() };
  for (const path of ["/a", "/b"])
    startRetryBackoff(downloads, { path, pending: VERSION, shortage }, reason, { mono: 1 });
  return downloads;
}

test.each([
  ["io", { isAborting: false }, 120_000],
  ["cant_fetch_index", { isAborting: true }, 5_000],
  ["name_too_long", null, 3_600_000],
])("the backoff after an abort depends on its cause, and expires once: %s", (reason, shortage, ms) => {
  const downloads = abort(reason, shortage);
  expect([ms, ms + 1].map((at) => isInRetryBackoff(downloads, "/a", VERSION, at))).toEqual([true, false]);
  expect([ms, ms + 1, ms + 1].map((at) => takeExpiredBackoffs(downloads, at))).toEqual([
    [],
    ["/a", "/b"],
    [],
  ]);
});

test("a backoff does not delay a newer signature, another image or a cleared path", () => {
  const downloads = abort("io");
  clearRetryBackoffs(downloads, (path) => path === "/b");
  const offers = [["/a"], ["/a", { timestamp: 6 }], ["/a", { image: "B" }], ["/b"]];
  expect(
    offers.filter(([path, more]) => isInRetryBackoff(downloads, path, { ...VERSION, ...more }, 1)),
  ).toEqual([["/a"]]);
});
