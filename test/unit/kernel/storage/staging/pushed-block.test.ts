/** Tests when the preparation of a stage also writes the block that came with the offer. */
import { expect, test } from "vitest";
import { utf8Encode } from "../../../../../kernel/core/base/text.ts";
import { deployTree, listPath, STAGED } from "../path-fixtures.ts";
import { mustRun, PATH, prepareStageRequest, sealTree } from "../storage-fixtures.ts";

const pushed = { block: 0, bytes: utf8Encode("new") };

test.each([
  ["completes the stage", {}, { pushed }, 3],
  ["has another hash", {}, { pushed: { block: 0, bytes: utf8Encode("bad") } }, undefined],
  ["is not in the image", {}, { pushed: { ...pushed, block: 9 } }, undefined],
  ["is not the only missing one", { other: "missing" }, { pushed }, undefined],
  ["has no reserved space", {}, { pushed, copyBytesMax: 4_095 }, undefined],
])("a pushed block is written only if it is valid and reserved, and it %s", (_, more, fields, written) => {
  const { world, place, image } = deployTree({ file: "old", same: "same" });
  const { index, text } = sealTree(world, { file: "new", same: "same", ...more });
  mustRun(world, "index", { kind: "store_index", image: index.image, text });
  const request = { ...prepareStageRequest(place, index.image, "s2"), sources: [{ path: PATH, image }] };
  const { pushedBytes, stored } = mustRun(world, "stage", { ...request, ...fields });
  expect([pushedBytes, stored[0] & 1]).toEqual([written, written === undefined ? 0 : 1]);
  expect(listPath(world, STAGED)).toEqual(written === undefined ? ["same"] : ["file", "same"]);
});
