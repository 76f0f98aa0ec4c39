/** Runs our client against a cluster that consists only of (emulated) 0.6.12 servers. */
import { appendFileSync, chmodSync, existsSync, mkdirSync, renameSync, writeFileSync } from "node:fs";
import { afterEach, beforeAll, expect, test } from "vitest";
import { build } from "../adapters/built.ts";
import { Mounts } from "../rig/mounts.ts";
import { OldServer } from "../rig/old-server.ts";
import { plant, Rig } from "../rig/rig.ts";

const LARGE = "0123456789abcdef".repeat(4_096); // Two blocks long.

const canMount = existsSync("/dev/fuse") && process.getuid?.() === 0;

let rig: Rig;
let old: OldServer;

beforeAll(build);
afterEach(async () => {
  old.close();
  await rig.close();
});

async function began(net: string): Promise<string> {
  rig = await Rig.create(net);
  const address = rig.addressOf(1);
  old = await OldServer.listen(address, rig.port);
  const tree = plant(rig.path("tree"), { a: "one", "d/large": LARGE, program: "#!/bin/sh\n" });
  const sent = await rig.sync("--replace", `${tree}:/site/current`, address);
  expect([sent.status, Object.keys(old.tree("/site/current"))]).toEqual([0, ["/a", "/program", "/d/large"]]);
  return address;
}

test("patch renames, copies and sets the executable bit, supplying the blocks that a 0.6.12 server requests", async () => {
  const address = await began("127.0.161");
  const changes = ["--rename", "/a:/b", "--copy", "/d/large:/copy", "--set-exec", "/program"];
  const words = rig.signed("patch", "-d", "/site/current", ...changes, "-t", "8s", address);
  const { status, stderr } = await rig.client(words);
  expect([status, stderr]).toEqual([0, expect.any(String)]);
  expect(old.tree("/site/current")).toEqual({
    "/b": "one",
    "/copy": LARGE,
    "/program*": "#!/bin/sh\n",
    "/d/large": LARGE,
  });
});

test.skipIf(!canMount)(
  "mount commit supplies the blocks that a 0.6.12 server requests, including unchanged ones",
  async () => {
    await began("127.0.163");
    const mounts = new Mounts(rig, "/site/current", [1]);
    try {
      await mounts.mount("mnt", "--write");
      renameSync(mounts.at("mnt", "/a"), mounts.at("mnt", "/b"));
      appendFileSync(mounts.at("mnt", "/d/large"), "more");
      chmodSync(mounts.at("mnt", "/program"), 0o755);
      const { status, stderr } = await mounts.control("commit", "mnt");
      expect([status, stderr]).toEqual([0, expect.any(String)]);
      expect(old.tree("/site/current")).toEqual({
        "/b": "one",
        "/program*": "#!/bin/sh\n",
        "/d/large": `${LARGE}more`,
      });
      expect((await mounts.control("end", "mnt")).status).toBe(0);
    } finally {
      mounts.close();
    }
  },
);

test("does not upload a file with a non-UTF-8 name to a 0.6.12 server", async () => {
  const address = await began("127.0.162");
  const folder = rig.path("latin");
  mkdirSync(folder);
  writeFileSync(Buffer.from(`${folder}/J\xfcrgen.txt`, "latin1"), "hello");
  chmodSync(folder, 0o755);
  const sent = await rig.sync("--append", `${folder}:/site/latin`, "-t", "5s", address);
  expect([sent.status, old.hasCrashed]).toEqual([3, false]);
  expect(sent.stderr).toContain(
    `/J\\xfcrgen.txt; 0.6.12 is running on ${address}:${rig.port}; nothing was sent`,
  );
});
