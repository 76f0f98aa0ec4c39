/**
 * Node and Python applications read a real server's directory 1,000 times a second while 200 versions are deployed to
 * it.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../adapters/built.ts";
import { readThroughSwaps } from "../readers/swaps.ts";
import { Rig } from "../rig/rig.ts";

const MINUTES = 60_000;
let rig: Rig;
beforeAll(async () => {
  await build();
  rig = await Rig.create("127.0.105");
  await rig.startAll(1);
});
afterAll(() => rig.close());

test("readers never see mixed versions or missing files, and are notified of every version", {
  timeout: 15 * MINUTES,
}, async () => {
  const versions = Array.from({ length: 200 }, (_, at) => at + 1);
  const seen = await readThroughSwaps(rig, versions.length);
  for (const [name, { told, ...counts }] of Object.entries(seen)) {
    process.stdout.write(`${name}: told of ${told.length}, ${JSON.stringify(counts)}\n`);
    expect(counts, name).toMatchObject({ mixed: 0, failed: 0, example: null });
    expect(counts.versions, name).toBeGreaterThan(versions.length / 2);
    expect(told, name).toEqual(versions);
  }
});
