/** Tests when a download counts as having a source, and what it expects of a source's responses. */
import { expect, test } from "vitest";
import {
  remainingSourceOf,
  trackOrphanedDownloads,
} from "../../../../../../kernel/server/replication/downloads/orphaned-downloads.ts";
import { responsePolicyOf } from "../../../../../../kernel/server/replication/downloads/response-policy.ts";
import { hasNoConnectedSource } from "../../../../../../kernel/server/replication/downloads/source-availability.ts";
import { PATH, serverAfter } from "../replication-rig.ts";

const FETCHING =
  "start; skip 500; upload a A@0; done put_promise; done load_index blocks=200; done prepare_stage missing=all";

test.each([
  ["", null],
  ["gossip n1 Complete image=A", "servers"],
  ["gossip n1 Complete image=B", null],
  ["gossip n1 Downloading image=A source=true", "client"],
  ["gossip n1 Downloading image=B source=true", null],
  ["gossip n1 Downloading image=A mask=1", null],
  ["gossip n1 Downloading image=A mask=1; gossip n2 Downloading image=A mask=32766", "servers"],
])("finds the remaining source after the uploader has left (%#)", (gossip, source) => {
  const { node, download } = serverAfter(FETCHING, "close c1", gossip);
  expect(remainingSourceOf(node, download)).toBe(source);
});

test.each([
  ["asking", null, 500],
  ["blocks", 7, 7],
  ["loading", null, null],
  ["loading", 7, 7],
  ["waiting", 7, 7],
  ["resting", 7, null],
])(
  "a download is not orphaned during disk work, except while it reloads its index (%#)",
  (kind, before, after) => {
    const { node, download } = serverAfter(FETCHING, "close c1");
    Object.assign(download, { phase: { kind }, sourceLostSince: before });
    trackOrphanedDownloads(node);
    expect(download.sourceLostSince).toBe(after);
  },
);

test.each([
  ["close c1", 1_000, null, true],
  ["close c1", 999, null, false],
  ["close c1", 1_000, 0, false],
  ["", 1_000, null, false],
  ["done GetBlock; close c1", 1_000, null, false],
  ["gossip n1 Complete image=A; close c1", 1_000, null, true],
  ["gossip n1 Complete image=A; close c1; always dial: done dial", 1_000, null, false],
])(
  "reports a download that has had no connected source for a second (%#)",
  (commands, ms, throttledSince, expected) => {
    const { node, download, at } = serverAfter(FETCHING, commands);
    node.downloads.pacing.throttledSince = throttledSince;
    expect(hasNoConnectedSource(at(500 + ms), download)).toBe(expected);
  },
);

test("expects a length only for current requests, and limits the speed of links between zones", () => {
  const { node, download } = serverAfter(FETCHING);
  download.neighbours.all.set("far", { isInOtherZone: true });
  const tag = {
    kind: "fetch",
    path: PATH,
    stage: download.pending.stage,
    purpose: { kind: "blocks", blocks: [0, 1], holder: "far" },
  };
  const delta = { ...tag, purpose: { kind: "delta", bytes: 7 } };
  const tags = [
    tag,
    { ...tag, stage: "ended" },
    delta,
    { ...delta, isLate: true },
    { ...tag, purpose: { kind: "index" } },
    { kind: "listing" },
  ];
  node.config = { ...node.config, settings: { ...node.config.settings, downloadRate: 30_000_000 } };
  const policy = responsePolicyOf(node);
  expect(tags.map((each) => policy.expectedBytes(each, { given: Uint8Array.of(1) }))).toEqual([
    32_768,
    null,
    7,
    null,
    null,
    null,
  ]);
  expect(tags.map((each) => policy.speedLimit(each))).toEqual([25_000, ...Array(5).fill(30_000)]);
});
