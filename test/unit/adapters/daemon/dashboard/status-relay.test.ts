/**
 * Tests the limits of the status relay, and the HTTP timeout that it shares with the client.
 *
 * @module-tag ci
 */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { createPageClient } from "../../../../../adapters/net/http/page-client.ts";
import { createStatusRelay } from "../../../../../adapters/daemon/dashboard/status-relay.ts";
import type { HttpPort } from "../../../../../adapters/runtime/ports.ts";
import type { Address } from "../../../../../kernel/core/model/ids.ts";
import { okResult } from "../../../../../kernel/core/base/result.ts";

test("the HTTP client returns a response that arrived while the process was blocked, even though its timeout has expired", async () => {
  const server = createServer((_, response) => {
    response.end("{}", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_100));
  }).listen(0, "127.0.138.1");
  await once(server, "listening");
  const address = `127.0.138.1:${(server.address() as AddressInfo).port}` as Address;
  const body = await new Promise((done) =>
    createPageClient({ localHost: "0.0.0.0", pageMs: 1_000 }).get(address, "/", done),
  );
  server.close();
  expect(body).not.toBeNull();
});

/** Creates a relay whose requests to the peer stay in `pending` until the test completes them. */
function createStalledRelay() {
  const pending: Parameters<HttpPort["get"]>[2][] = [];
  const pages: HttpPort = { get: (_, __, done) => void pending.push(done) };
  const address = "192.0.2.1:5" as Address;
  const plan = () => okResult({ address, paths: ["/status/"], isDelegated: false, timeoutMs: 60_000 });
  const relay = createStatusRelay({
    plan,
    anonymous: pages,
    authenticated: pages,
    ownAddress: () => address,
  });
  const statuses: number[] = [];
  return { pending, statuses, request: () => relay(null, "", ({ status }) => statuses.push(status)) };
}

test("the status relay limits its requests in flight to one peer, even after the clients that made them have disconnected", () => {
  const { pending, statuses, request } = createStalledRelay();
  for (let count = 0; count < 65; count++) request()();
  expect([pending.length, statuses]).toEqual([64, [503]]);
  pending[0]?.(null);
  request()();
  expect(pending).toHaveLength(65);
});

test("the status relay limits the buffered response bytes that clients have not yet read", () => {
  const { pending, statuses, request } = createStalledRelay();
  const fetchLargePage = (): (() => void) => {
    const release = request();
    pending.pop()?.(new Uint8Array(20 * 1024 * 1024));
    return release;
  };
  for (const release of [fetchLargePage(), fetchLargePage()]) release();
  fetchLargePage()();
  expect(statuses).toEqual([200, 503, 200]);
});
