/** Tests the checker that limits a server's concurrent downloads per base directory. */
import { expect, test } from "vitest";
import { createPlaces } from "../../sim/oracle/places.ts";
import { saidOf } from "./told.ts";

const HALF_SECOND = 500_000;

/**
 * Returns a function that feeds the checker one server's trace events, half a second apart. Each event is given with
 * its image name.
 */
function said(...marks: readonly (readonly [mark: string, name: string])[]): () => void {
  const places = createPlaces({ perBaseMax: 2, idleMs: 60_000 });
  return () => {
    for (const [at, [mark, name]] of marks.entries())
      places.said(saidOf(mark, { path: `/site/${name}`, time: at * HALF_SECOND }));
  };
}

const learnt = (name: string): readonly (readonly [string, string])[] => [
  ["upload_learnt", name],
  ["download_started", name],
];

test("detects a server that exceeds the limit on concurrent downloads for one directory", () => {
  expect(said(...learnt("a"), ...learnt("b"))).not.toThrow();
  expect(said(...learnt("a"), ...learnt("b"), ...learnt("c"))).toThrow(
    "n1 downloads 3 images of /site/ at once",
  );
  expect(said(...learnt("a"), ...learnt("b"), ["download_done", "a"], ...learnt("c"))).not.toThrow();
});

test("a newer version reuses the download slot of the version that it supersedes", () => {
  expect(said(...learnt("a"), ...learnt("b"), ["download_superseded", "b"], ...learnt("b"))).not.toThrow();
});

test("client uploads do not count against the download limit, nor do peer versions that replace them", () => {
  const uploaded = ["download_started", "c"] as const;
  expect(said(...learnt("a"), ...learnt("b"), uploaded)).not.toThrow();
  expect(
    said(...learnt("a"), ...learnt("b"), uploaded, ["download_superseded", "c"], ...learnt("c")),
  ).not.toThrow();
  expect(
    said(...learnt("a"), ...learnt("b"), uploaded, ["download_done", "c"], ...learnt("c")),
  ).not.toThrow();
});
