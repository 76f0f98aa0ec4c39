/** Tests that a client accepts announcements of cluster keys only over TLS. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { WebSocketServer } from "ws";
import { createPageClient } from "../../../../../adapters/net/http/page-client.ts";
import { createWebSocketLinks } from "../../../../../adapters/net/websocket/transport.ts";
import { CLUSTERS_HEADER, type Dialler } from "../../../../../adapters/net/tls/dialler.ts";
import type { Address, ConnId } from "../../../../../kernel/core/model/ids.ts";
import { until } from "../../../../support/poll-until.ts";

test("ignores cluster keys announced in a plaintext response", async () => {
  const server = createServer((_, response) => {
    response.setHeader(CLUSTERS_HEADER, "SHA256:forged");
    response.end("{}");
  });
  const acceptor = new WebSocketServer({ server });
  acceptor.on("headers", (headers) => headers.push(`${CLUSTERS_HEADER}: SHA256:forged`));
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}` as Address;
  const announced: string[] = [];
  const dialler: Dialler = {
    wantsTls: () => false,
    plainRefused: () => false,
    acceptsKeys: (_, keys) => announced.push(keys),
    open: () => Promise.reject(new Error("TLS must not be used")),
  };
  let isOpen = false;
  const links = createWebSocketLinks({
    localHost: "127.0.0.1",
    features: [],
    dialler,
    events: { open: () => (isOpen = true), frame() {}, closed() {} },
  });
  links.dial(1 as ConnId, address);
  await until(() => isOpen);
  const pages = createPageClient({ localHost: "127.0.0.1", dialler });
  const body = await new Promise<Uint8Array | null>((done) => pages.get(address, "/status/", done));
  expect([Buffer.from(body ?? []).toString(), announced]).toEqual(["{}", []]);
  links.closeAll();
  acceptor.close();
  server.close();
});
