/**
 * Tests a cluster whose servers listen on different ports. Such servers do not advertise each other to a client, but an
 * upload must still wait for both.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { build } from "../adapters/built.ts";
import { until } from "../rig/process.ts";
import { plant, resultOf, Rig } from "../rig/rig.ts";

test("an upload waits for a server that listens on a different port", async () => {
  await build();
  const [rig, other] = [await Rig.create("127.0.201"), await Rig.create("127.0.202")];
  onTestFinished(async () => void (await Promise.all([rig.close(), other.close()])));
  expect(other.port).not.toBe(rig.port);
  const servers = [
    [rig, 1],
    [other, 2],
  ] as const;
  const peers = servers.map(([own, server]) => `${own.addressOf(server)}:${own.port}\n`).join("");
  for (const [own, server] of servers) {
    own.configure(server, []);
    writeFileSync(join(own.configOf(server), "peers.txt"), peers);
    writeFileSync(join(own.configOf(server), "master.key"), rig.publicKey);
    // Server 2 commits later than server 1.
    writeFileSync(join(own.configOf(server), "server.yaml"), `check: [sleep, "${2 * server}"]\n`);
    await own.start(server);
  }
  await until("the first server knows the second", async () => {
    const page = (await rig.page(1)) as { peers: { known: number } };
    return page.peers.known === 1;
  });
  const source = plant(rig.path("source"), { file: "content" });
  const sent = await rig.sync("--json", "--replace", `${source}:/site/current`, rig.addressOf(1));
  expect(resultOf(sent)).toMatchObject({ ok: true, uploads: [{ servers: 2 }] });
  expect(readFileSync(join(other.rootOf(2), "current/file"), "utf8")).toBe("content");
});
