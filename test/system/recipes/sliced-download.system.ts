/** Downloads a file in slices through a load balancer. nginx aborts such a download if two servers have different ETags. */
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../support/ensure-built.ts";
import { until } from "../../support/rig/child-processes.ts";
import { ClusterRig, writeFileTree } from "../../support/rig/cluster-rig.ts";
import { startLoadBalancer, startWebServer } from "../browser/nginx.ts";

const SLICING = "slice 64k; proxy_set_header Range $slice_range;";

test("a sliced download is intact after a fourth server has joined", async () => {
  await build();
  const rig = await ClusterRig.create("127.66.132");
  onTestFinished(() => rig.close());
  await rig.startAll(3);
  const film = Array.from({ length: 200_000 }, (_, line) => line).join("\n");
  for (const page of ["1", "2"]) {
    const source = writeFileTree(rig.path("source"), { film, page });
    expect((await rig.sync("--replace", `${source}:/site/current`, rig.addressOf(1))).status).toBe(0);
  }
  const servers = [1, 2, 3, 4];
  rig.configure(4, servers);
  await rig.start(4);
  const origins = await Promise.all(
    servers.map((each) =>
      startWebServer(rig.path(`nginx-${each}`), rig.addressOf(each), `${rig.rootOf(each)}/current`),
    ),
  );
  await until("the fourth server has the file", async () => (await fetch(`${origins[3]}/page`)).ok);
  const balancer = await startLoadBalancer(rig.path("balancer"), rig.addressOf(1), origins, SLICING);
  expect((await (await fetch(`${balancer}/film`)).text()) === film).toBe(true);
});
