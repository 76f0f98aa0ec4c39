/**
 * Tests the rate limit on datagrams from addresses that are not in the peer list.
 *
 * @module-tag alone
 */
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { afterEach, expect, test } from "vitest";
import { formatAddress, splitAddress } from "../../../../../adapters/net/address.ts";
import { openUdp } from "../../../../../adapters/net/udp/socket.ts";
import { until } from "../../../../support/poll-until.ts";

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
});

async function openSender(from: string): Promise<Socket> {
  const socket = createSocket(from.includes(":") ? "udp6" : "udp4");
  cleanups.push(() => socket.close());
  socket.bind({ address: from });
  await once(socket, "listening");
  return socket;
}

const FLOOD_DATAGRAMS = 6_000;

test.each([
  { host: "127.0.0.1", peer: "127.0.0.7", peers: ["10.0.0.1", "fe80::1%lo"], from: "127.0.0.66" },
  { host: "127.0.0.1", peer: "127.0.0.7", peers: [], from: "127.0.0.7" }, // the peer's IP, but another port
  { host: "::", peer: "127.0.0.7", peers: ["::7"], from: "127.0.0.66" },
  { host: "::", peer: "::1", peers: ["::7", "10.0.0.1"], from: "127.0.0.66" },
])(
  "a server on $host drops a flood from $from, but receives every datagram of the peer $peer",
  async ({ host, peer, peers, from }) => {
    const receivedCounts = new Map<string, number>();
    const peerSocket = await openSender(peer);
    const flooder = await openSender(from);
    const server = await openUdp({
      host,
      port: 0,
      peers: () => new Set([...peers, peer].map((each) => formatAddress(each, peerSocket.address().port))),
      receive(_, bytes) {
        const sender = String(Buffer.from(bytes));
        receivedCounts.set(sender, (receivedCounts.get(sender) ?? 0) + 1);
      },
    });
    cleanups.push(() => server.close());
    const { port } = splitAddress(server.address);
    const send = (socket: Socket, text: string) =>
      new Promise((sent) =>
        socket.send(text, port, socket === peerSocket && peer === "::1" ? "::1" : "127.0.0.1", sent),
      );

    for (let at = 1; at <= FLOOD_DATAGRAMS; at++) {
      await send(flooder, "unlisted");
      if (at % 100 > 0) continue;
      await send(peerSocket, "peer");
      await until(() => receivedCounts.get("peer") === at / 100); // so all earlier datagrams were read or dropped
    }
    expect(receivedCounts.get("unlisted")).toBeGreaterThanOrEqual(2_000);
    expect(receivedCounts.get("unlisted")).toBeLessThan(FLOOD_DATAGRAMS);
    // The limit resets every second, so the unlisted host is eventually received again.
    await until(() => {
      void send(flooder, "again");
      return receivedCounts.has("again");
    });
  },
);

test("a UDP socket does not rate-limit incoming datagrams when it has no peer list", async () => {
  let count = 0;
  const server = await openUdp({ host: "127.0.0.1", port: 0, receive: () => (count += 1) });
  cleanups.push(() => server.close());
  const unlisted = await openSender("127.0.0.66");
  const { port } = splitAddress(server.address);
  for (let at = 0; at < FLOOD_DATAGRAMS; at++)
    await new Promise((sent) => unlisted.send("a", port, "127.0.0.1", sent));
  await until(() => count === FLOOD_DATAGRAMS);
});
