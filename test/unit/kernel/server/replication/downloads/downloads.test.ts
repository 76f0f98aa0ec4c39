/** Tests what a server supplies to the block scheduler: sources, limits, images to reuse and responses. */
import { expect, test } from "vitest";
import { BLOCK_BYTES } from "../../../../../../kernel/core/index/packed.ts";
import { finishTransfer } from "../../../../../../kernel/rpc/rate-limiter.ts";
import {
  pacingWakeAt,
  runPacedDownloads,
} from "../../../../../../kernel/server/replication/downloads/bandwidth-limits.ts";
import {
  handleSourceResponse,
  lateTagOf,
} from "../../../../../../kernel/server/replication/downloads/downloads.ts";
import { remainingSourceOf } from "../../../../../../kernel/server/replication/downloads/orphaned-downloads.ts";
import { responsePolicyOf } from "../../../../../../kernel/server/replication/downloads/response-policy.ts";
import { schedulerView } from "../../../../../../kernel/server/replication/downloads/scheduler-view.ts";
import { numberAt } from "../../cluster/module-rig.ts";
import { CLIENT, PATH, serverAfter } from "../replication-rig.ts";

const FETCHING = "upload a A@0; done put_promise load_index; done prepare_stage missing=all";
const setRate = (node, downloadRate) => {
  node.config = { ...node.config, settings: { ...node.config.settings, downloadRate } };
};
const tagOf = (node) => [...node.connections.conns.get(CLIENT).calls.values()][0].tag;
const partlyScanned = (has) =>
  `begin; done recover; repeat 5: wait 9s until=adopt; ${has}; done adopt unread=true`;

test.each([
  ["", "c1:ffff n1", "client"],
  ["fail GetBlock", "c1:ffff n1", null],
  ["close c1", "c2 n1", "client"],
  ["gossip n1 Complete image=A; close c1", "n1:ffff", "servers"],
  ["close c2; close c1; gossip n1 Complete image=B", "n1", null],
  ["gossip n1 Downloading image=A mask=32769; close c1", "n1:8001", "servers"],
  ["gossip n1 Downloading image=A mask=32768; close c1", "n1:8000", null],
  ["gossip n1 Downloading image=A mask=32768 source=true; close c1", "n1:8000", "client"],
  ["gossip n1 Downloading image=A; close c1", "c2 n1:0", "client"],
  ["gossip n1 Downloading image=B mask=65535", "c1:ffff n1", "client"],
  ["gossip n1 ConfigSync paths=[/web]", "c1:ffff", "client"],
  ["gossip n1 ConfigSync paths=[/web]; gossip n1 Complete image=A", "c1:ffff", "servers"],
])("uses a client that only declared the image as a last resort: %s", (commands, sources, remaining) => {
  const { node, download } = serverAfter("start peers=1", FETCHING, "send c2 PublishImage image=A", commands);
  const labels = schedulerView(node)
    .candidates(download)
    .map(({ holder, client, mask }) => {
      const name = client ? `c${holder.slice(5) / CLIENT}` : `n${numberAt(holder)}`;
      return mask === null ? name : `${name}:${mask.toString(16)}`;
    });
  expect([labels.join(" "), remainingSourceOf(node, download)]).toEqual([sources, remaining]);
});

test.each([
  [1_024, 0, null, [64, 512, 16]],
  [40, 39, null, [64, 20, 16]],
  [40, 40, null, [20, 20, 1]],
  [1_024, 0, 1_000, [3, 3, 1]],
])("two downloads share a window of %i blocks (%i requests, rate %s)", (all, requests, rate, expected) => {
  const { node } = serverAfter(`start blocksOfAllMax=${all}; repeat 2: upload a% A@0; done put_promise`);
  node.connections.calls = requests - node.runtime.operations.waiting.size;
  setRate(node, rate);
  const { limits } = schedulerView(node, 3);
  expect([limits.blocksInflightMax, limits.longInflightMax, limits.blocksTogether]).toEqual(expected);
});

test.each([
  ["has a A@-9; has b B@-4; has c C@-2; start", "acb"],
  ["has b B@-4; start", "b"],
  [partlyScanned("has b B@-4"), "ab"],
  [partlyScanned("has a A@-4"), "a"],
])("reuses the path's own tree, even if unscanned, and then the newest siblings: %s", (commands, names) => {
  const { download } = serverAfter(commands, "upload a D@0; done put_promise");
  expect(download.reuse.map(({ path }) => path.at(-1)).join("")).toBe(names);
});

test.each([
  [{ type: "GetBlock", data: new Uint8Array(BLOCK_BYTES) }, false, [1, 0, false]],
  [{ type: "GetBlock", data: new Uint8Array(BLOCK_BYTES) }, true, [1, 0, false]],
  [{ type: "GetIndex", data: new Uint8Array(BLOCK_BYTES) }, false, [0, 1, true]],
  [{ type: "Error", text: "busy" }, false, [0, 1, false]],
  [{ type: "Error", text: "io" }, false, [0, 1, true]],
  [{ type: "Error", text: "block not found in any version" }, true, [0, 0, false]],
])("stores even a late block, and penalises only a timely error (%#)", (response, isLate, expected) => {
  const { node, download, takeDiskRequests } = serverAfter("start peers=0", FETCHING);
  handleSourceResponse(node, isLate ? lateTagOf(tagOf(node)) : tagOf(node), { response, wireBytes: 1 });
  const [{ failures, hasRefused }] = download.sources.values();
  expect([takeDiskRequests().length, failures, hasRefused]).toEqual(expected);
  expect([download.shortage, node.downloads.pacing.pace.reserved]).toEqual([null, isLate ? BLOCK_BYTES : 0]);
});

test.each([
  [{}, [BLOCK_BYTES, true]],
  [{ isLate: true }, [BLOCK_BYTES, false]],
  [{ stage: "other" }, [null, true]],
  [{ kind: "listing" }, [null, false]],
  [{ purpose: { kind: "index" } }, [null, false]],
  [{ purpose: { kind: "delta", bytes: 7 } }, [7, true]],
  [{ purpose: { kind: "delta", bytes: 7 }, isLate: true }, [null, false]],
])("predicts the size of blocks and deltas, and awaits them past one timeout: %j", (fields, expected) => {
  const { node } = serverAfter("start peers=0", FETCHING);
  const tag = { ...tagOf(node), ...fields };
  expect([responsePolicyOf(node).expectedBytes(tag, {}), lateTagOf(tag) !== null]).toEqual(expected);
});

test.each([
  [null, false, Infinity],
  [null, true, 25_000],
  [5_000, true, 5],
])("limits a link's speed by `download-rate` (%s) and between zones (%s)", (rate, isInOtherZone, limit) => {
  const { node, download } = serverAfter("start peers=0", FETCHING);
  setRate(node, rate);
  download.neighbours.all.set(`conn:${CLIENT}`, { isInOtherZone });
  expect(responsePolicyOf(node).speedLimit(tagOf(node))).toBe(limit);
});

test.each([
  [2, "/site/b"],
  [3, PATH],
])("after %i throttled passes, resumes %s first, and does not count the wait as idle", (passes, path) => {
  const { node, run, at, takeMessages } = serverAfter("start peers=0");
  const { pacing, running } = node.downloads;
  setRate(node, 1_000);
  finishTransfer(pacing.pace, 1_000, 0, 650, 0);
  run("upload a A@0; done put_promise load_index blocks=4; done prepare_stage missing=all");
  run(FETCHING.replace("a A", "b B"));
  Object.assign(pacing, { passes: 0, throttledSince: null });
  for (const ms of [100, 500, 500].slice(0, passes)) runPacedDownloads(at(ms));
  expect([takeMessages(), pacingWakeAt(node)]).toEqual([[], 501]);
  runPacedDownloads(at(501));
  expect(takeMessages()).toMatchObject([{ hint: { path } }]);
  expect([running.get(PATH).progress.lastProgressAt, pacing.throttledSince]).toEqual([401, 501]);
});
