/**
 * Tests that concurrent uploads share the server's limit on blocks in flight.
 *
 * @module-tag ci
 */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../../../kernel/boundary/config.ts";
import { createRig, imageOf, indexOf, sentFrames, stageWithMissingBlocks } from "../../../node-rig.ts";

const { blocksInflightMax, blocksOfAllMax } = DEFAULT_LIMITS;
const UPLOADS = 200;
const BLOCKS = Array.from({ length: blocksInflightMax * 2 }, (_, at) => at);

test("limits the total blocks in flight across 200 concurrent uploads, and starves none of them", () => {
  const rig = createRig({ peers: 0 });
  rig.start();
  for (let each = 1; each <= UPLOADS; each++) {
    rig.open(each * 2);
    rig.upload(each * 2, each % 256, `v${each}`, imageOf(each));
    rig.done("put_promise");
    rig.done("load_index", { kind: "index", index: indexOf(imageOf(each), BLOCKS.length) });
    rig.done("prepare_stage", stageWithMissingBlocks(BLOCKS.length, BLOCKS));
  }
  const blockRequestsOf = (upload: number) =>
    sentFrames(rig.all, upload * 2).filter(
      (each) => each.kind === "request" && each.request.type === "GetBlock",
    );
  const counts = Array.from({ length: UPLOADS }, (_, at) => blockRequestsOf(at + 1).length);
  expect(Math.min(...counts)).toBeGreaterThan(0);
  expect(counts.reduce((sum, each) => sum + each, 0)).toBeLessThan((blocksOfAllMax * 5) / 2);
  // Once its outstanding blocks arrive, the first download continues with its fair share.
  const first = blockRequestsOf(1);
  for (const request of first) {
    const id = request.kind === "request" ? request.id : 0;
    rig.respond(2, id, { type: "GetBlock", data: new Uint8Array(32_768) });
    rig.done("write_block");
  }
  const more = blockRequestsOf(1).length - first.length;
  expect(more).toBeGreaterThan(0);
  expect(more).toBeLessThanOrEqual(first.length);
});
