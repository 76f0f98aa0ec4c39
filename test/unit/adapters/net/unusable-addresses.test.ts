/** Tests addresses and socket errors that make Node throw. Each must fail only one datagram, request or connection. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { expect, test } from "vitest";
import { acceptInBatches } from "../../../../adapters/net/tcp/batch-accept.ts";
import { normaliseHost } from "../../../../adapters/net/address.ts";
import { createConnectionLimiter } from "../../../../adapters/net/tcp/connection-limiter.ts";
import { createPageClient } from "../../../../adapters/net/http/page-client.ts";
import { openUdp } from "../../../../adapters/net/udp/socket.ts";
import { connectTls } from "../../../../adapters/net/tls/connect.ts";
import type { Address } from "../../../../kernel/core/model/ids.ts";

const HOST = "127.0.113.1";

test("sending a datagram to an out-of-range port increments the refused count instead of throwing", async () => {
  const udp = await openUdp({ host: HOST, port: 0, receive: () => {} });
  for (const port of [0, 65_536]) udp.send(`${HOST}:${port}` as Address, Uint8Array.of(1));
  expect(udp.refusedCount()).toBe(2);
  await udp.close();
});

test("fails an HTTP request to an out-of-range port without throwing", async () => {
  const address = `${HOST}:65536` as Address;
  const pages = createPageClient({ localHost: HOST });
  expect(await new Promise((done) => pages.get(address, "/status/", done))).toBeNull();
});

test("rejects a TLS connection to an out-of-range port", async () => {
  await expect(connectTls({ address: `${HOST}:65536` as Address, localAddress: HOST })).rejects.toThrow(
    /port/i,
  );
});

test("normalises the longest form of an IPv6 address with a zone ID", () => {
  expect(normaliseHost("fe80:0000:0000:0000:0000:ffff:255.255.255.255%lo")).toBe("fe80::ffff:ffff:ffff%lo");
});

test("a socket error right after accept does not crash the server, even before a protocol handler is attached", async () => {
  const server = createServer();
  const accepted: Socket[] = [];
  const all = new Promise<void>((done) => {
    acceptInBatches(
      server,
      createConnectionLimiter({ connectionsMax: 10, perAddressMax: 10, isPeer: undefined }),
      (socket) => {
        if (accepted.push(socket) === 3) done();
      },
    );
  });
  await once(server.listen(0, HOST), "listening");
  const clients = [1, 2, 3].map(() => connect((server.address() as AddressInfo).port, HOST));
  await all;
  for (const socket of accepted) expect(() => socket.emit("error", new Error("reset"))).not.toThrow();
  for (const socket of [...clients, ...accepted]) socket.destroy();
  server.close();
});
