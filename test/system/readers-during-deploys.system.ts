/**
 * Node and Python applications read a real server's directory 1,000 times a second while 200 versions are deployed to
 * it.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../support/ensure-built.ts";
import { replaceUnderLoad } from "../unit/readers/replace-under-load.ts";
import { ClusterRig } from "../support/rig/cluster-rig.ts";

const MINUTE_MS = 60_000;
let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.105");
  await rig.startAll(1);
});
afterAll(() => rig.close());

test("readers never see mixed versions or missing files, and are notified of every version", {
  timeout: 15 * MINUTE_MS,
}, async () => {
  const versions = Array.from({ length: 200 }, (_, at) => at + 1);
  const results = await replaceUnderLoad(rig, versions.length);
  for (const [name, { told: notified, ...counts }] of Object.entries(results)) {
    process.stdout.write(`${name}: told of ${notified.length}, ${JSON.stringify(counts)}\n`);
    expect(counts, name).toMatchObject({ mixed: 0, failed: 0, example: null });
    expect(counts.versions, name).toBeGreaterThan(versions.length / 2);
    expect(notified, name).toEqual(versions);
  }
});
