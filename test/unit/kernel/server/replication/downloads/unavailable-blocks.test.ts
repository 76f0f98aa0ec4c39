import { expect, test } from "vitest";
import {
  checkShortage,
  hasSupplyingClient,
  noteDamagedBlock,
  noteRefusal,
} from "../../../../../../kernel/server/replication/downloads/unavailable-blocks.ts";
import { problemRows } from "../../../../../../kernel/server/monitoring/status/status.ts";
import { INDEX_NOT_FOUND, NO_SUCH_BLOCK } from "../../../../../../kernel/core/wire/messages/message-types.ts";
import { createStory } from "../../../../../support/story/interpreter.ts";
import { addressOf, pathOf } from "../../../node-rig.ts";

const DECLINE_BLOCK = `done load_index; done prepare_stage missing=all; fail GetBlock "${NO_SUCH_BLOCK}"`;
const DECLINE_INDEX = `fail load_index index_missing; fail GetIndex "${INDEX_NOT_FOUND}"`;

function startShortage(peers, commands = DECLINE_BLOCK) {
  const story = createStory(`start peers=${peers}; upload a A@0; done put_promise`, commands);
  const { node } = story.scene.rig;
  const download = node.downloads.running.get(pathOf("a"));
  /** Returns the reason of the abort, or else the reported problem. */
  function check(now) {
    const out = [];
    node.now = { ...node.now, mono: now };
    if (download.shortage !== null) download.shortage.retryAt = Infinity;
    checkShortage(node, download, { now, out });
    return (
      out[0]?.reason ?? problemRows(node).find(({ about }) => about === "download /site/a")?.what ?? null
    );
  }
  return { story, node, download, check };
}

test.each([
  ["the file", DECLINE_BLOCK, "cluster_abort_no_file_source"],
  ["the index", DECLINE_INDEX, "cant_fetch_index"],
])("reports after 2 s that no host has %s, and aborts after 3 s", (item, commands, reason) => {
  const { check, download } = startShortage(0, commands);
  const report = expect.stringMatching(`^no source for ${item}.*no intact copy.*no other server has it`);
  expect([1_999, 2_000, 2_999, 3_000].map(check)).toEqual([null, report, report, reason]);
  expect(download.shortage.isAborting).toBe(true);
});

test("an uploader's read error is not evidence of a shortage", () => {
  const { node, download, check } = startShortage(0, DECLINE_BLOCK.replace(NO_SUCH_BLOCK, "io"));
  expect([check(3_000), hasSupplyingClient(node, download)]).toEqual([null, true]);
});

test.each([
  [3, "n1, n2, n3"],
  [4, "n1, n2, n3, ..."],
])("does not abort while %i peers are silent, and names three", (peers, names) => {
  expect(startShortage(peers).check(3_000)).toContain(`(waiting for ${names})`);
});

test.each([
  ["data arrives", ({ download }) => download.progress.arrivals++],
  ["the download is throttled", ({ node }) => (node.downloads.pacing.throttledSince = 0)],
  ["a peer has the image", ({ story }) => story.run("gossip n1 Complete image=A")],
])("withdraws the report when %s", (_, change) => {
  const shortage = startShortage(1);
  expect(shortage.check(2_000)).not.toBeNull();
  change(shortage);
  expect([3_000, 4_999].map(shortage.check)).toEqual([null, null]);
});

test.each([
  ["refuses the block", noteRefusal, { kind: "blocks", blocks: [0] }, true],
  ["refuses another block", noteRefusal, { kind: "blocks", blocks: [1] }, false],
  ["refuses a delta", noteRefusal, { kind: "delta", blocks: [0] }, false],
  ["sends a corrupt block", noteDamagedBlock, { slots: [0] }, true],
  ["sends a corrupt batch", noteDamagedBlock, { slots: [0, 1] }, false],
])("aborts only once the last peer is known not to have the block: it %s", (_, note, purpose, aborts) => {
  const { node, download, check } = startShortage(1);
  download.sources.set(addressOf(1), { client: false, mask: null });
  note(node, download, { ...purpose, holder: addressOf(1) }, { type: "Error", text: NO_SUCH_BLOCK });
  expect(check(3_000)).toContain(aborts ? "cluster_abort_no_file_source" : "waiting for n1");
});
