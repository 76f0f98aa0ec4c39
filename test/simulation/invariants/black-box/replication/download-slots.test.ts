/** Tests the checker that limits a server's concurrent downloads per base directory. */
import { expect, test } from "vitest";
import { createDownloadSlotChecker } from "../../../../../sim/invariants/black-box/replication/download-slots.ts";
import { makeTraceInput } from "../../../support/checker-inputs.ts";

const HALF_SECOND = 500_000;

/**
 * Returns a function that feeds the checker one server's trace events, half a second apart. Each event is given with
 * its image name.
 */
function feedEvents(...events: readonly (readonly [mark: string, name: string])[]): () => void {
  const checker = createDownloadSlotChecker(2, 60_000);
  return () => {
    for (const [at, [event, name]] of events.entries())
      checker.onTraceEvent(makeTraceInput(event, { path: `/site/${name}`, time: at * HALF_SECOND }));
  };
}

const peerDownload = (name: string): readonly (readonly [string, string])[] => [
  ["upload_learnt", name],
  ["download_started", name],
];

test("detects a server that exceeds the limit on concurrent downloads for one directory", () => {
  expect(feedEvents(...peerDownload("a"), ...peerDownload("b"))).not.toThrow();
  expect(feedEvents(...peerDownload("a"), ...peerDownload("b"), ...peerDownload("c"))).toThrow(
    "n1 downloads 3 images of /site/ at once",
  );
  expect(
    feedEvents(...peerDownload("a"), ...peerDownload("b"), ["download_done", "a"], ...peerDownload("c")),
  ).not.toThrow();
});

test("a newer version reuses the download slot of the version that it supersedes", () => {
  expect(
    feedEvents(
      ...peerDownload("a"),
      ...peerDownload("b"),
      ["download_superseded", "b"],
      ...peerDownload("b"),
    ),
  ).not.toThrow();
});

test("the download limit checker counts neither a client's upload nor a peer's version that supersedes that upload", () => {
  const uploaded = ["download_started", "c"] as const;
  expect(feedEvents(...peerDownload("a"), ...peerDownload("b"), uploaded)).not.toThrow();
  expect(
    feedEvents(
      ...peerDownload("a"),
      ...peerDownload("b"),
      uploaded,
      ["download_superseded", "c"],
      ...peerDownload("c"),
    ),
  ).not.toThrow();
  expect(
    feedEvents(
      ...peerDownload("a"),
      ...peerDownload("b"),
      uploaded,
      ["download_done", "c"],
      ...peerDownload("c"),
    ),
  ).not.toThrow();
});
