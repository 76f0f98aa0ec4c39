/** Tests the time limits and errors of connections through a slow HTTP proxy. The timers are simulated. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { Duplex } from "node:stream";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { WebSocketServer } from "ws";
import type { Dialler } from "../../../../adapters/net/tls/dialler.ts";
import { createPageClient } from "../../../../adapters/net/http/page-client.ts";
import type { Proxy } from "../../../../adapters/net/proxy/proxy-url.ts";
import { openTunnel } from "../../../../adapters/net/proxy/tunnel.ts";
import { createWebSocketLinks } from "../../../../adapters/net/websocket/transport.ts";
import type { Address, ConnId } from "../../../../kernel/core/model/ids.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";

const SERVER = "web1.invalid:24783" as Address;

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] }));
afterEach(() => void vi.useRealTimers());

/** Starts a proxy that also acts as the server behind each tunnel. */
async function startProxy() {
  const server = createServer((_, response) => response.end("page"));
  const acceptor = new WebSocketServer({ server });
  const sockets: Duplex[] = [];
  server.on("connect", (_, socket) => sockets.push(socket.on("error", () => {})));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    acceptor.close();
    server.close();
  });
  const { port } = server.address() as AddressInfo;
  const credentials = "ci:p\xe9ss" as ByteString;
  const proxy: Proxy = {
    kind: "http",
    isSecure: false,
    host: "127.0.0.1",
    port,
    credentials,
    label: "http://proxy",
  };
  const dialler = {
    tunnel: (to: Address) => openTunnel(to, proxy),
    wantsTls: () => false,
  } as unknown as Dialler;
  /** Responds to the next request for a tunnel after a delay, and returns the request's credentials. */
  async function respond(delayMs: number, status = 200): Promise<string> {
    const [{ headers }, socket] = await once(server, "connect");
    await vi.advanceTimersByTimeAsync(delayMs);
    socket.write(`HTTP/1.1 ${status} Status\r\n\r\n`);
    if (status === 200) server.emit("connection", socket);
    return atob(headers["proxy-authorization"].slice("Basic ".length));
  }
  const attempt = async (delayMs: number, status?: number): Promise<string> => {
    const outcome = openTunnel(SERVER, proxy).then(() => "open", String);
    expect(await respond(delayMs, status)).toBe(credentials);
    return outcome;
  };
  return { dialler, respond, attempt };
}

test("a WebSocket connection waits for a tunnel that takes longer than its own handshake may", async () => {
  const { dialler, respond } = await startProxy();
  const outcome = new Promise((done) => {
    const events = { open: () => done("open"), frame: () => {}, closed: () => done("closed") };
    const links = createWebSocketLinks({ localHost: "0.0.0.0", features: [], dialler, events });
    onTestFinished(() => links.closeAll());
    links.dial(1 as ConnId, SERVER);
  });
  await respond(14_000);
  expect(await outcome).toBe("open");
});

test("a status request waits for a slow tunnel, and the next request reuses it", async () => {
  const { dialler, respond } = await startProxy();
  const pages = createPageClient({ localHost: "0.0.0.0", dialler });
  const get = () => new Promise((done) => pages.get(SERVER, "/", (body) => done(body?.length)));
  const first = get();
  await respond(14_000);
  expect(await first).toBe(4);
  await new Promise(setImmediate);
  expect(await get()).toBe(4);
});

test("blames the proxy for a tunnel that does not open, and waits less once the proxy has proved to be fast", async () => {
  const { attempt } = await startProxy();
  expect(await attempt(16_000)).toContain(
    `the proxy http://proxy did not open a tunnel to ${SERVER} within 15 s;`,
  );
  expect(await attempt(0)).toBe("open");
  expect(await attempt(16_000)).toContain("within 5 s;");
  expect(await attempt(4_500)).toBe("open");
  expect(await attempt(14_000)).toBe("open");
});

test.each([401, 407])("reports status %i as rejected credentials", async (status) => {
  const { attempt } = await startProxy();
  expect(await attempt(0, status)).toContain(
    `the proxy http://proxy rejected the credentials (HTTP ${status});`,
  );
});
