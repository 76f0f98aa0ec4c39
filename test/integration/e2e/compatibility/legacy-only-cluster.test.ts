/** Runs our client against a cluster that consists only of (emulated) 0.6.12 servers. */
import { appendFileSync, chmodSync, mkdirSync, renameSync, writeFileSync } from "node:fs";
import { afterEach, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { canMount, FuseMounts } from "../../../support/rig/fuse-mounts.ts";
import { FakeLegacyServer } from "../../../support/rig/legacy/fake-server.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

const LARGE = "0123456789abcdef".repeat(4_096); // Two blocks long.

let rig: ClusterRig;
let legacyServer: FakeLegacyServer;

beforeAll(build);
afterEach(async () => {
  legacyServer.close();
  await rig.close();
});

async function setUpLegacyCluster(subnet: string): Promise<string> {
  rig = await ClusterRig.create(subnet);
  const address = rig.addressOf(1);
  legacyServer = await FakeLegacyServer.listen(address, rig.port);
  const tree = writeFileTree(rig.path("tree"), { a: "one", "d/large": LARGE, program: "#!/bin/sh\n" });
  const sent = await rig.sync("--replace", `${tree}:/site/current`, address);
  expect([sent.status, Object.keys(legacyServer.tree("/site/current"))]).toEqual([
    0,
    ["/a", "/program", "/d/large"],
  ]);
  return address;
}

test("`patch` can rename, copy and chmod files on a 0.6.12 server by supplying the blocks that the server requests", async () => {
  const address = await setUpLegacyCluster("127.0.161");
  const changes = ["--rename", "/a:/b", "--copy", "/d/large:/copy", "--set-exec", "/program"];
  const args = rig.signed("patch", "-d", "/site/current", ...changes, "-t", "50s", address);
  const { status, stderr } = await rig.client(args);
  expect([status, stderr]).toEqual([0, expect.any(String)]);
  expect(legacyServer.tree("/site/current")).toEqual({
    "/b": "one",
    "/copy": LARGE,
    "/program*": "#!/bin/sh\n",
    "/d/large": LARGE,
  });
});

test.skipIf(!canMount)(
  "mount commit supplies the blocks that a 0.6.12 server requests, including unchanged ones",
  async () => {
    await setUpLegacyCluster("127.0.163");
    const mounts = new FuseMounts(rig, "/site/current", [1]);
    try {
      await mounts.mount("mnt", "--write");
      renameSync(mounts.at("mnt", "/a"), mounts.at("mnt", "/b"));
      appendFileSync(mounts.at("mnt", "/d/large"), "more");
      chmodSync(mounts.at("mnt", "/program"), 0o755);
      const { status, stderr } = await mounts.control("commit", "mnt");
      expect([status, stderr]).toEqual([0, expect.any(String)]);
      expect(legacyServer.tree("/site/current")).toEqual({
        "/b": "one",
        "/program*": "#!/bin/sh\n",
        "/d/large": `${LARGE}more`,
      });
      expect((await mounts.control("end", "mnt")).status).toBe(0);
    } finally {
      await mounts.close();
    }
  },
);

test("does not upload a file with a non-UTF-8 name to a 0.6.12 server", async () => {
  const address = await setUpLegacyCluster("127.0.162");
  const directory = rig.path("latin");
  mkdirSync(directory);
  writeFileSync(Buffer.from(`${directory}/J\xfcrgen.txt`, "latin1"), "hello");
  chmodSync(directory, 0o755);
  const sent = await rig.sync("--append", `${directory}:/site/latin`, "-t", "50s", address);
  expect([sent.status, legacyServer.hasCrashed]).toEqual([3, false]);
  expect(sent.stderr).toContain(
    `/J\\xfcrgen.txt; 0.6.12 is running on ${address}:${rig.port}; nothing was sent`,
  );
});
