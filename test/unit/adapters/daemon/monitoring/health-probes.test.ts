/** Tests that `/caught-up` distinguishes an unconfigured server from a real single server. */
import { expect, test } from "vitest";
import { probeHealth } from "../../../../../adapters/daemon/monitoring/health-probes.ts";
import { createRig, foundImage, imageOf, pathOf, START_WALL_MS, stateOf } from "../../../kernel/node-rig.ts";

test("a server with an empty peer list is ready, but is caught up only if it has data", () => {
  const results = [[], [foundImage(pathOf("a"), stateOf(imageOf(1), START_WALL_MS))]].map((found) => {
    const rig = createRig({ peers: 0 });
    rig.start(found);
    rig.wait(1_000);
    return ["/readyz", "/caught-up"].map((path) => probeHealth(rig.node, path)?.reason);
  });
  expect(results).toEqual([
    ["ok", expect.stringMatching(/^not configured: /)],
    ["ok", "ok"],
  ]);
});
