/** Tests which waits count towards a download's stall, and which cause is reported. */
import { expect, test } from "vitest";
import type { MonoMs } from "../../../../../../kernel/core/model/ids.ts";
import {
  clearDownloadStall,
  stallCauseOf,
  updateDownloadStalls,
} from "../../../../../../kernel/server/monitoring/stalls/stalled-downloads.ts";
import { createStory } from "../../../../../support/story/interpreter.ts";
import { addressOf, pathOf } from "../../../node-rig.ts";

const LIMIT_MS = 300_000;
const A = pathOf("a");
const FETCHING = "done load_index blocks=2; done prepare_stage missing=all";
const ORPHANED = `${FETCHING}; close c1`;
const COMPLETE = "gossip n1 complete={/site/a=A}";

function setUp(commands: string) {
  const { scene, run } = createStory("start; upload a A@0; done put_promise", commands);
  const { node } = scene.rig;
  const download = node.downloads.running.get(A)!;
  function causeAfter(ms: number): string | null {
    node.now = { ...node.now, mono: (node.now.mono + ms) as MonoMs };
    updateDownloadStalls(node, ms);
    return stallCauseOf(node, download, node.now.mono)?.kind ?? null;
  }
  const enter = (kind: string) => Object.assign(download, { phase: { ...download.phase, kind } });
  return { node, download, run, causeAfter, enter };
}
type Server = ReturnType<typeof setUp>;
const throttle = ({ node }: Server) => (node.downloads.pacing.throttledSince = node.now.mono);

test.each<[string, string, string | null, ((server: Server) => unknown)?]>([
  ["its index on the disk", "", "disk"],
  ["a write", `${FETCHING}; done GetBlock`, "disk"],
  ["its client", FETCHING, null],
  ["an index without a source", "fail load_index index_missing; close c1", "gone"],
  ["blocks without a source", ORPHANED, "gone"],
  ["a peer", `${ORPHANED}; ${COMPLETE}`, "unknown"],
  ["the bandwidth limit", `start peers=0; upload a A@0; done put_promise; ${ORPHANED}`, null, throttle],
  ["a response under a bandwidth limit", `${FETCHING}; ${COMPLETE}`, "unknown", throttle],
  ["a backoff", ORPHANED, null, (s) => s.enter("resting")],
  ["memory", ORPHANED, null, (s) => s.enter("waiting")],
  ["a hook", ORPHANED, null, (s) => s.enter("held")],
])("determines the cause after exactly five minutes of waiting for %s", (_, commands, cause, prepare) => {
  const server = setUp(commands);
  prepare?.(server);
  expect([0, LIMIT_MS - 1, 1].map(server.causeAfter)).toEqual([null, null, cause]);
});

test.each<[string, (server: Server) => unknown, string | null]>([
  ["new data", (s) => (s.download.progress.arrivals = 6), null],
  ["a restart of the download", (s) => (s.download.progress.arrivals = 0), "gone"],
  ["a hook", (s) => [s.enter("held"), s.causeAfter(1), s.enter("blocks")], null],
  ["a long hook", (s) => [s.enter("held"), s.causeAfter(LIMIT_MS), s.enter("loading")], null],
  ["a move to disk work", (s) => s.enter("loading"), null],
  ["the eviction of its index", (s) => s.enter("waiting"), "gone"],
  ["a commit", (s) => clearDownloadStall(s.node, A), null],
  [
    "a peer's brief offer",
    (s) => [s.run(COMPLETE), s.causeAfter(1), s.run("gossip n1 complete={/site/a=B}")],
    "unknown",
  ],
])("reassesses a stall after %s", (_, act, cause) => {
  const server = setUp(ORPHANED);
  server.causeAfter(0);
  server.download.progress.arrivals = 5;
  expect([0, LIMIT_MS].map(server.causeAfter)).toEqual([null, "gone"]);
  act(server);
  expect(server.causeAfter(1)).toBe(cause);
});

test("restarts the timer when the disk makes progress, and logs each stall once", () => {
  const { node, causeAfter } = setUp("");
  node.effects.length = 0;
  expect([LIMIT_MS, 1].map(causeAfter)).toEqual(["disk", "disk"]);
  node.stalls.diskProgress.add(A);
  expect([1, LIMIT_MS - 1, 1].map(causeAfter)).toEqual([null, null, "disk"]);
  expect(node.effects).toMatchObject(
    Array.from({ length: 2 }, () => ({ mark: "download_stalled", fields: { path: A } })),
  );
});

test.each([
  [9, 179_999, "gone"],
  [9, 180_000, null],
  [0, 179_999, null],
])("keeps a running timer (%i ms) for three minutes between downloads (%i ms)", (before, gap, cause) => {
  const { node, download, causeAfter } = setUp(ORPHANED);
  [0, before].forEach(causeAfter);
  node.downloads.running.delete(A);
  causeAfter(gap);
  node.downloads.running.set(A, download);
  expect(causeAfter(LIMIT_MS - before - gap)).toBe(cause);
});

test.each([
  ["complete={/site/a=A}", 150_000, "line"],
  ["complete={/site/a=A}", 149_999, "unknown"],
  ["inProgress={/site/a={image=A mask=1 source=false stalled=false}}", 150_000, "line"],
  ["complete={/site/a=B}", 150_000, "unknown"],
])("blames only a lasting network fault of a peer that has the image (%s, %i ms)", (gossip, ms, cause) => {
  const { node, causeAfter } = setUp(`${ORPHANED}; ${COMPLETE}; gossip n2 ${gossip}`);
  node.stalls.probes.set(addressOf(2), { since: node.now.mono + LIMIT_MS - ms, fault: "closed" } as never);
  expect(causeAfter(LIMIT_MS)).toBe(cause);
});
