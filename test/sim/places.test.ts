import { expect, test } from "vitest";
import { createPlaces } from "../../sim/oracle/places.ts";
import { saidOf } from "./told.ts";

const HALF_SECOND = 500_000;

/** Marks of one server, half a second apart, each with the last part of its path. */
function said(...marks: readonly (readonly [mark: string, name: string])[]): () => void {
  const places = createPlaces({ ofBaseMax: 2, idleMs: 60_000 });
  return () => {
    for (const [at, [mark, name]] of marks.entries())
      places.said(saidOf(mark, { path: `/site/${name}`, time: at * HALF_SECOND }));
  };
}

const learnt = (name: string): readonly (readonly [string, string])[] => [
  ["upload_learnt", name],
  ["download_started", name],
];

test("a server that fetches more images of one directory than it may is found", () => {
  expect(said(...learnt("a"), ...learnt("b"))).not.toThrow();
  expect(said(...learnt("a"), ...learnt("b"), ...learnt("c"))).toThrow(
    "n1 downloads 3 images of /site/ at once",
  );
  expect(said(...learnt("a"), ...learnt("b"), ["download_done", "a"], ...learnt("c"))).not.toThrow();
});

test("a newer version takes the place of the one that it replaces", () => {
  expect(said(...learnt("a"), ...learnt("b"), ["download_superseded", "b"], ...learnt("b"))).not.toThrow();
});

test("uploads of clients need no place, nor does a version of another server that replaces one", () => {
  const uploaded = ["download_started", "c"] as const;
  expect(said(...learnt("a"), ...learnt("b"), uploaded)).not.toThrow();
  expect(
    said(...learnt("a"), ...learnt("b"), uploaded, ["download_superseded", "c"], ...learnt("c")),
  ).not.toThrow();
  expect(
    said(...learnt("a"), ...learnt("b"), uploaded, ["download_done", "c"], ...learnt("c")),
  ).not.toThrow();
});
