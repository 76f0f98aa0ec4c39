/** Tests a source that is large enough for the client to hash it on several threads. */
import { closeSync, openSync, writeSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";

test("several threads compute the same image ID as one", async () => {
  await build();
  const rig = await ClusterRig.create("127.66.105");
  onTestFinished(() => rig.close());
  await rig.startAll(1);
  const tree = writeFileTree(rig.path("tree"), { a: "small", z: "small" });
  const file = openSync(`${tree}/sparse`, "w");
  for (let at = 0; at < 550_000_000; at += 3_000_001) writeSync(file, `${at}`, at);
  closeSync(file);
  const imageWith = async (threads) => {
    // The server rejects this path, which saves the transfer.
    const sync = rig.signed("sync", "--no-cache", "--replace", `${tree}:/unknown/a`, rig.addressOf(1));
    const { status, stderr } = await rig.client(["--disk-threads", threads, ...sync]);
    expect(status, stderr).toBe(3);
    return /Done (\w+)\. Indexed/.exec(stderr)[1];
  };
  expect(await imageWith("4")).toBe(await imageWith("1"));
});
