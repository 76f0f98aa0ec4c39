/** Tests `sync --executable` together with the scan cache, which must keep describing the local files. */
import { existsSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { pause } from "../../../support/rig/child-processes.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";
import { COARSE_TICK_MS } from "../../../../kernel/storage/source/stat-fingerprints.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.66.5");
});
afterAll(() => rig.close());

test("--executable sets bits for one upload only, and warns about a pattern that matches nothing", async () => {
  const tree = writeFileTree(rig.path("tree"), { "bin/run": "#!/bin/sh\n" });
  writeFileSync(join(tree, "large"), Buffer.alloc(9 * 1024 * 1024)); // A smaller source is not cached.
  await Promise.all([rig.startAll(1), pause(COARSE_TICK_MS)]);
  const deploy = async (...more: readonly string[]) => {
    const { status, stderr } = await rig.client(
      rig.signed("sync", "--replace", `${tree}:/site/current`, ...more, rig.addressOf(1)),
      { XDG_CACHE_HOME: rig.path("cache") },
    );
    return { status, stderr, mode: statSync(join(rig.rootOf(1), "current/bin/run")).mode & 0o777 };
  };
  expect(await deploy("--executable", "bin/", "--executable", "*.py")).toMatchObject({
    status: 0,
    mode: 0o755,
    stderr: expect.stringContaining('warning: --executable "*.py" matches no file'),
  });
  expect(existsSync(rig.path("cache/ciruela"))).toBe(true);
  expect(await deploy()).toMatchObject({ status: 0, mode: 0o644 });
});
