/**
 * Tests a cluster whose servers listen on different ports. Such servers do not advertise each other to a client, but an
 * upload must still wait for both.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, parseJsonResult, ClusterRig } from "../../../support/rig/cluster-rig.ts";

test("an upload waits for a server that listens on a different port", async () => {
  await build();
  const [rig, other] = [await ClusterRig.create("127.0.201"), await ClusterRig.create("127.0.202")];
  onTestFinished(async () => {
    await Promise.all([rig.close(), other.close()]);
  });
  expect(other.port).not.toBe(rig.port);
  const servers = [
    [rig, 1],
    [other, 2],
  ] as const;
  const peers = servers
    .map(([serverRig, server]) => `${serverRig.addressOf(server)}:${serverRig.port}\n`)
    .join("");
  for (const [serverRig, server] of servers) {
    serverRig.configure(server, []);
    writeFileSync(join(serverRig.configOf(server), "peers.txt"), peers);
    writeFileSync(join(serverRig.configOf(server), "master.key"), rig.publicKey);
    // Server 2 commits later than server 1.
    writeFileSync(join(serverRig.configOf(server), "server.yaml"), `check: [sleep, "${2 * server}"]\n`);
    await serverRig.start(server);
  }
  await until("the first server knows the second", async () => {
    const page = (await rig.page(1)) as { peers: { known: number } };
    return page.peers.known === 1;
  });
  const source = writeFileTree(rig.path("source"), { file: "content" });
  const sent = await rig.sync("--json", "--replace", `${source}:/site/current`, rig.addressOf(1));
  expect(parseJsonResult(sent)).toMatchObject({ ok: true, uploads: [{ servers: 2 }] });
  expect(readFileSync(join(other.rootOf(2), "current/file"), "utf8")).toBe("content");
});
