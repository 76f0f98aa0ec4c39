/** Tests that a server trusts the index, and not the sender, about a version's block size. */
import { expect, test } from "vitest";
import { getEntry } from "../../../../../../kernel/reconciliation/catalog.ts";
import { createRig, imageOf, pathOf, START_WALL_MS } from "../../../node-rig.ts";

test("forgets a false claim of large blocks once it has the index, so that older peers get the version", () => {
  const rig = createRig({ peers: 0 });
  const [path, image] = [pathOf("x"), imageOf(1)];
  const offer = { path, image, oldImage: null, timestamp: START_WALL_MS, signatures: [new Uint8Array(64)] };
  rig.start([]);
  rig.open(2);
  rig.request(2, 1, { type: "ReplaceDir", ...offer, hasLargeBlocks: true });
  rig.verify();
  rig.done("put_promise");
  expect([...rig.node.catalog.largeBlockPaths]).toEqual([path]);
  rig.prepare(image);
  expect([...rig.node.catalog.largeBlockPaths]).toEqual([]);
  rig.done("commit");
  const { committed } = getEntry(rig.node.catalog, path);
  expect([committed.image, committed.hasLargeBlocks]).toEqual([image, undefined]);
});
