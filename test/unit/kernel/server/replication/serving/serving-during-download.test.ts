/** Tests how a server serves the index and blocks of an image that it is still downloading or committing. */
import { expect, test } from "vitest";
import { cacheIndex } from "../../../../../../kernel/core/index/cache.ts";
import { BLOCK_BYTES } from "../../../../../../kernel/core/index/packed.ts";
import { imageOf, indexOf } from "../../../node-rig.ts";
import { createStory } from "../../../../../support/story/interpreter.ts";

test("a downloading server serves the image's index to peers before it has written that index to disk", () => {
  const { scene, run, lines } = createStory(
    "start; gossip n1 features=all; connect c1 offer=all; upload a A@0; fail load_index index_missing; connect c2 from=n1 offer=all",
    "send c2 Follow image=A number=9; done GetIndex data=0..100; watch Have=[number have] GetIndex=data",
    "done check_index image=A blocks=104",
  );
  // Storing the index transfers its buffer to a disk thread.
  const text = scene.take("store_index").fields["text"] as Uint8Array<ArrayBuffer>;
  structuredClone(text, { transfer: [text.buffer] });
  run("send c2 GetIndex image=A");
  expect(lines).toEqual([
    "to c2: Have number=9 have={kind=bits from=0 bits=[]}",
    "to c2: answer GetIndex data=<100 bytes, the last 99>",
  ]);
});

test.each([
  ["many-blocks", 8],
  ["many-blocks, long-answers", 32],
])(
  "a `GetBlocks` response to a requester that offers the features %s contains at most %i full blocks",
  (offer, count) => {
    const { scene } = createStory(
      `start; connect c1 offer="${offer}"; upload a A@0; done put_promise load_index blocks=41`,
      "done prepare_stage missing=[40]; send c1 GetBlocks image=A blocks=0..40",
    );
    expect(scene.take("read_blocks").fields["offsets"]).toEqual(
      Array.from({ length: count }, (_, at) => at * BLOCK_BYTES),
    );
    expect(scene.rig.node.serving.credit.unlistedBytes).toBe(count * BLOCK_BYTES);
  },
);

test("a server serves no blocks from the old image while the commit that replaces it is running, or after that commit fails", () => {
  const { scene, run, lines } = createStory(
    "has a A@0; start; upload a B@1; done put_promise load_index prepare_stage",
  );
  cacheIndex(scene.rig.node.serving.indexes, indexOf(imageOf(1), 2)); // Image B has the same first block.
  const second = "send c1 GetBlock hash=1 hint={path=/site/a file=/file offset=32KiB}";
  run(`watch read_block=stage Error=text; send c1 GetBlock; ${second}; fail commit; ${second}`);
  const rejection = 'to c1: answer Error text="block not found"';
  expect(lines).toEqual(["disk read_block /site/a stage=null", rejection, rejection]);
});
