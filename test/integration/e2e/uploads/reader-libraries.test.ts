/**
 * Applications that use the Node and Python reader libraries read a real server's directory while it is replaced.
 * `test/system` has a longer version of this test.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { replaceUnderLoad } from "../../../unit/readers/replace-under-load.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.104");
  await rig.startAll(1);
});
afterAll(() => rig.close());

test("the Node and Python reader libraries see only complete versions during repeated replaces, and report each new version", async () => {
  const versions = Array.from({ length: 8 }, (_, at) => at + 1);
  const seen = await replaceUnderLoad(rig, versions.length);
  for (const each of [seen.node, seen.python]) {
    expect(each).toMatchObject({ mixed: 0, failed: 0, example: null, told: versions });
    expect(each.versions).toBeGreaterThan(1);
  }
});
