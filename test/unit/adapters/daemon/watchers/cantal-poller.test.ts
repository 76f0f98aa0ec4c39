/** Tests peer discovery through Cantal: parsing of its peer list, and the poller that reports changes. */
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterEach, expect, test } from "vitest";
import { parseCantalPeers } from "../../../../../adapters/daemon/config/cantal-peers.ts";
import { createCantalWatch } from "../../../../../adapters/daemon/watchers/cantal-poller.ts";
import { createPageClient } from "../../../../../adapters/net/http/page-client.ts";
import type { Address } from "../../../../../kernel/core/model/ids.ts";
import { until } from "../../../../support/poll-until.ts";

const cleanups: (() => unknown)[] = [];
afterEach(() => {
  for (const cleanup of cleanups.splice(0)) cleanup();
});

const ID = "0123456789abcdef0123456789abcdef";
const peer = (overrides: object): object => ({
  id: ID,
  hostname: "n1",
  name: "n1.example.org",
  primary_addr: "10.0.0.1:22682",
  addresses: [],
  known_since: 1,
  ...overrides,
});
const parse = (page: unknown): unknown => {
  const text = typeof page === "string" ? page : JSON.stringify(page);
  const peers = parseCantalPeers(Buffer.from(text), 24783);
  return peers === null ? null : peers.map(({ address, name }) => `${name} ${address}`);
};

test.each([
  [{}, ["n1.example.org 10.0.0.1:24783"]],
  [{ name: null }, ["n1 10.0.0.1:24783"]],
  [{ name: "\u001b", hostname: 1 }, ["10.0.0.1 10.0.0.1:24783"]],
  [{ primary_addr: "[fe80::1]:5" }, ["n1.example.org [fe80::1]:24783"]],
  [{ id: "x" }, []],
  [{ id: null }, []],
  [{ primary_addr: null }, []],
  [{ primary_addr: "n1:22682" }, []],
  [{ primary_addr: "10.0.0.1" }, []],
])(
  "Cantal peer discovery returns the expected address, or skips the peer, for an entry with the fields %j",
  (overrides, expected) => {
    expect(parse({ peers: [peer(overrides)] })).toEqual(expected);
  },
);

test.each(["", "{", "[]", "null", '{"peers":{}}', '{"__proto__":{"peers":[]}}'])(
  "rejects the malformed Cantal response %j",
  (page) => {
    expect(parse(page)).toBe(null);
  },
);

/** Feeds the responses to the poller, `seconds` apart on a fake clock, and returns the updates that it reports. */
async function collectUpdates(pages: readonly string[], seconds: number): Promise<readonly string[]> {
  const requestedUrls: (string | undefined)[] = [];
  const server: Server = createServer((request, response) => {
    requestedUrls.push(request.url);
    response.end(pages[0]);
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  cleanups.push(() => server.close());
  const updates: string[] = [];
  let responseCount = 0;
  const real = createPageClient({ localHost: "0.0.0.0" });
  const watch = createCantalWatch({
    // Only the first response uses the network. The others are injected, to avoid waiting for the poll timer.
    pages: {
      get(address, path, done) {
        real.get(address, path, (body) => {
          for (const page of [body, ...pages.slice(1).map((text) => Buffer.from(text))]) {
            done(page);
            responseCount += 1;
          }
        });
      },
    },
    port: 1,
    mono: () => responseCount * seconds * 1_000,
    resolved: ({ peers, troubles }) =>
      updates.push([...peers.map(({ address }) => address), ...troubles.map(({ what }) => what)].join(" ")),
    cantal: `127.0.0.1:${(server.address() as AddressInfo).port}` as Address,
  });
  cleanups.push(() => watch.close());
  await until(() => responseCount === pages.length);
  expect(requestedUrls).toEqual(["/all_peers.json"]);
  return updates;
}

const ONE_PEER = JSON.stringify({ peers: [peer({})] });
const NO_PEERS = JSON.stringify({ peers: [] });

test("the Cantal poller reports the peer list only when it changes, and keeps the list when Cantal fails to respond", async () => {
  expect(await collectUpdates(["broken", ONE_PEER, "broken", ONE_PEER], 1)).toEqual(["10.0.0.1:1"]);
  expect(await collectUpdates([ONE_PEER, "", "", ""], 1)).toEqual([
    "10.0.0.1:1",
    expect.stringMatching(/^10\.0\.0\.1:1 cantal: no response from/),
  ]);
});

test("the Cantal poller warns and keeps the previous peers for ten minutes when a restarted Cantal lists no peers", async () => {
  const other = JSON.stringify({ peers: [peer({ primary_addr: "10.0.0.2:1" })] });
  expect(await collectUpdates([ONE_PEER, NO_PEERS, NO_PEERS, other], 100)).toEqual([
    "10.0.0.1:1",
    expect.stringMatching(/^10\.0\.0\.1:1 cantal: Cantal no longer lists any peers/),
    "10.0.0.1:1 10.0.0.2:1",
  ]);
  expect((await collectUpdates([ONE_PEER, NO_PEERS, NO_PEERS], 600)).at(-1)).toBe("");
});
