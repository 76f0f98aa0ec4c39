/**
 * Real servers in closed mode: peers authenticate each other, and unlisted hosts and eavesdroppers learn nothing.
 *
 * @module-tag ci
 */
import { createSocket } from "node:dgram";
import { existsSync } from "node:fs";
import { connect, createServer } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { configureClosedMode, TEST_CLUSTER_KEY } from "../../../support/rig/closed-mode.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.35");
});
afterAll(() => rig.close());

type StatusPage = {
  readonly security: {
    readonly mode: string;
    readonly next_step: string | null;
    readonly servers: readonly { readonly proved: boolean }[];
  };
  readonly problems: readonly unknown[];
};
const statusOf = async (server: number): Promise<StatusPage> => (await rig.page(server)) as StatusPage;

test("three closed servers authenticate each other and reveal nothing to an unlisted host", async () => {
  const numbers = [1, 2, 3];
  for (const each of numbers) {
    rig.configure(each, numbers);
    configureClosedMode(rig.configOf(each));
  }
  await Promise.all(numbers.map((each) => rig.start(each)));
  for (const each of numbers)
    await until(`server ${each} knows the keys of both others`, async () => {
      const { security } = await statusOf(each);
      return security.servers.length === 2 && security.servers.every(({ proved }) => proved);
    });
  expect(await statusOf(1)).toMatchObject({ security: { mode: "closed", next_step: null }, problems: [] });

  const datagrams: string[] = [];
  const udp = createSocket("udp4", (bytes) => datagrams.push(bytes.toString("latin1")));
  await new Promise<void>((done) => udp.bind(0, rig.addressOf(9), done));
  for (const bytes of [Buffer.from([0x84, 1, 2, 3]), Buffer.alloc(200, 1), Buffer.alloc(0)])
    udp.send(bytes, rig.port, rig.addressOf(1));
  const response = await new Promise<string>((done) => {
    let all = "";
    const socket = connect({ host: rig.addressOf(1), port: rig.port, localAddress: rig.addressOf(9) });
    socket.on("data", (bytes) => (all += bytes.toString("latin1")));
    socket.on("close", () => done(all));
    socket.write("GET /status/ HTTP/1.1\r\nHost: n1\r\n\r\n");
  });
  expect(response).toMatch(/^HTTP\/1\.1 426 /);
  expect(response).not.toMatch(/ciruela|n1|site|server:|date:/i);
  // The servers have been gossiping in the meantime, so any reply to our datagrams would have arrived.
  expect(await statusOf(1)).toMatchObject({ problems: [] });
  expect(datagrams).toEqual([]);
  udp.close();
});

test("replicates an upload to all closed servers without exposing names or content on the wire", async () => {
  const captured: Buffer[] = [];
  const relay = createServer((client) => {
    const server = connect({ host: rig.addressOf(2), port: rig.port });
    for (const [from, to] of [
      [client, server],
      [server, client],
    ] as const) {
      from.on("data", (bytes: Buffer) => {
        captured.push(bytes);
        to.write(bytes);
      });
      from.on("close", () => to.destroy());
      from.on("error", () => {});
    }
  });
  await new Promise<void>((done) => relay.listen(rig.port, rig.addressOf(8), done));
  const source = writeFileTree(rig.path("source"), { "secret-name/file": "secret content ".repeat(10_000) });
  const args = [
    "--cluster",
    TEST_CLUSTER_KEY.id,
    "--append",
    `${source}:/site/secret-image`,
    rig.addressOf(8),
  ];
  const sent = await rig.sync(...args);
  relay.close();
  expect(sent).toMatchObject({ status: 0 });
  for (const each of [1, 2, 3])
    await until(`server ${each} has it`, () =>
      existsSync(rig.rootOf(each, "site/secret-image/secret-name/file")),
    );
  const all = Buffer.concat(captured);
  expect(all.length).toBeGreaterThan(0);
  for (const secret of ["secret", "site", "ciruela_internal"]) expect(all.includes(secret)).toBe(false);
});
