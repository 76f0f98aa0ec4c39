/** Tests how a download copies the unchanged blocks of large files while it requests the others. */
import { expect, test } from "vitest";
import type { Effect } from "../../../../kernel/boundary/effect.ts";
import { progressMask } from "../../../../kernel/block-scheduling/download-state.ts";
import { MASK_INDEX } from "../../../../kernel/core/wire/packets/packet-codec.ts";
import { BLOCK_BYTES } from "../../../../kernel/core/index/packed.ts";
import type { DiskValue } from "../../../../kernel/storage/disk-results.ts";
import { imageOf, indexOf, sentFrames, stageWithMissingBlocks, startPendingUpload } from "../node-rig.ts";

const IMAGE = imageOf(7);
const BLOCKS = 6;
const runAt = (block: number) => ({ block, count: 1, sourceOffset: block * BLOCK_BYTES });

/** Starts a download whose stage is empty, and has one copy for each block but the last. */
function startCopies() {
  const rig = startPendingUpload(IMAGE);
  rig.done("load_index", { kind: "index", index: indexOf(IMAGE, BLOCKS) });
  const stage = stageWithMissingBlocks(BLOCKS, [0, 1, 2, 3, 4, 5]) as Extract<DiskValue, { kind: "stage" }>;
  const runCopies = [0, 1, 2, 3, 4].map((block) => ({ entry: 1, source: null, runs: [runAt(block)] }));
  const out = rig.done("prepare_stage", { ...stage, runCopies });
  const running = (): number => rig.pending.filter(({ request }) => request.kind === "copy_runs").length;
  return { rig, out, running };
}

function requestedBlocks(effects: readonly Effect[]): readonly number[] {
  return sentFrames(effects, 2).flatMap((each) =>
    each.kind === "request" && each.request.type === "GetBlock"
      ? (each.request.hint?.offset ?? 0) / BLOCK_BYTES
      : [],
  );
}

test("requests the changed block during four copies, and a block whose copy failed after all others", () => {
  const { rig, out, running } = startCopies();
  expect(requestedBlocks(out)).toEqual([5]);
  const [request] = sentFrames(out, 2).filter((each) => each.kind === "request");
  rig.respond(2, request!.id, { type: "GetBlock", data: new Uint8Array(BLOCK_BYTES) });
  rig.done("write_block");
  const steps = [[0], [], [2], [3], [4]].map((blocks) => [
    running(),
    progressMask([...rig.node.downloads.running.values()][0]!),
    requestedBlocks(rig.done("copy_runs", { kind: "copied", runs: blocks.map(runAt) })),
  ]);
  expect(steps).toEqual([4, 4, 3, 2, 1].map((count) => [count, MASK_INDEX, count === 1 ? [1] : []]));
  expect(rig.node.gc.transfer.reused).toEqual({ bytes: 4 * BLOCK_BYTES, blocks: 4 });
});

test("commits only after the last copy", () => {
  const { rig, out } = startCopies();
  const [request] = sentFrames(out, 2).filter((each) => each.kind === "request");
  rig.respond(2, request!.id, { type: "GetBlock", data: new Uint8Array(BLOCK_BYTES) });
  rig.done("write_block");
  const isCommitting = [0, 1, 2, 3, 4].map((block) => {
    rig.done("copy_runs", { kind: "copied", runs: [runAt(block)] });
    return rig.pending.some((each) => each.request.kind === "commit");
  });
  expect(isCommitting).toEqual([false, false, false, false, true]);
});

test("a failed copy starts one backoff, and the results of the others are ignored", () => {
  const { rig, running } = startCopies();
  rig.disk("copy_runs", { ok: false, code: "io", detail: "write" });
  rig.disk("copy_runs", { ok: false, code: "io", detail: "write" });
  const effects = [2, 3].flatMap((block) => rig.done("copy_runs", { kind: "copied", runs: [runAt(block)] }));
  expect([running(), requestedBlocks(effects)]).toEqual([0, []]);
  expect([...rig.node.downloads.running.values()]).toMatchObject([
    { failures: 1, phase: { kind: "resting" } },
  ]);
});
