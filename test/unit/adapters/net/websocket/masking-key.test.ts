/** Tests which WebSocket masking key the dialling side uses, by inspecting the raw bytes. */
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import type { Duplex } from "node:stream";
import { afterEach, expect, test } from "vitest";
import { WebSocketServer } from "ws";
import { createWebSocketLinks } from "../../../../../adapters/net/websocket/transport.ts";
import { FEATURES } from "../../../../../kernel/core/features/feature.ts";
import { FEATURES_HEADER } from "../../../../../kernel/core/features/handshake-header.ts";
import type { Address, ConnId } from "../../../../../kernel/core/model/ids.ts";

const CONN = 1 as ConnId;
const MESSAGE = Uint8Array.of(1, 2, 3);
const cleanups: (() => void)[] = [];
afterEach(() => {
  for (const cleanup of cleanups.splice(0)) cleanup();
});

/** Sends one message and returns the masking key and the payload that follow the two-byte frame header. */
async function captureFrame(offer: string | null): Promise<{ readonly key: Buffer; readonly bytes: Buffer }> {
  const acceptor = new WebSocketServer({ noServer: true });
  acceptor.on("headers", (headers) => {
    if (offer !== null) headers.push(`${FEATURES_HEADER}: ${offer}`);
  });
  const http = createServer();
  const chunks: Buffer[] = [];
  const received = new Promise<void>((resolve) => {
    http.on("upgrade", (request: IncomingMessage, socket: Duplex, head: Buffer) => {
      acceptor.handleUpgrade(request, socket, head, (link) => link.once("message", () => resolve()));
      socket.prependListener("data", (bytes: Buffer) => chunks.push(Buffer.from(bytes)));
    });
  });
  http.listen(0, "127.0.0.1");
  await once(http, "listening");
  const address = `127.0.0.1:${(http.address() as AddressInfo).port}` as Address;
  const links = createWebSocketLinks({
    localHost: "127.0.0.1",
    features: FEATURES,
    events: {
      open: () => links.send(CONN, MESSAGE),
      arriving: () => {},
      frame: () => {},
      closed: () => {},
    },
  });
  cleanups.push(() => {
    links.close(CONN);
    http.closeAllConnections();
    http.close();
  });
  links.dial(CONN, address);
  await received;
  const wire = Buffer.concat(chunks);
  expect([wire[0], wire[1]]).toEqual([0x82, 0x80 + MESSAGE.length]);
  return { key: wire.subarray(2, 6), bytes: wire.subarray(6, 6 + MESSAGE.length) };
}

test("a dialler uses an all-zero WebSocket masking key when the server offers protocol features", async () => {
  const { key, bytes } = await captureFrame("many-blocks");
  expect(key).toEqual(Buffer.alloc(4));
  expect(bytes).toEqual(Buffer.from(MESSAGE));
});

test("a dialler uses a fresh random WebSocket masking key when the server offers no protocol features", async () => {
  const keys = [await captureFrame(null), await captureFrame(null), await captureFrame(null)];
  expect(new Set(keys.map(({ key }) => key.toString("hex"))).size).toBe(3);
  for (const { key, bytes } of keys)
    expect([...bytes].map((byte, at) => byte ^ (key[at] ?? 0))).toEqual([...MESSAGE]);
});
