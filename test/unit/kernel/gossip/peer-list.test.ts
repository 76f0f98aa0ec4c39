/** Tests how the names in `peers.txt` are resolved, refreshed and turned into updates of the peer addresses. */
import { expect, test } from "vitest";
import type { Address, MonoMs } from "../../../../kernel/core/model/ids.ts";
import {
  ADDRESSES_PER_NAME_MAX,
  createPeerList,
  dueNames,
  recordResolution,
  takePeerListUpdate,
  setPeerNames,
} from "../../../../kernel/gossip/peer-list.ts";

const at = (seconds: number) => (seconds * 1_000) as MonoMs;
const addressList = (...addresses: readonly string[]) => addresses as readonly Address[];
const names = (...texts: readonly string[]) => texts.map((text) => ({ text, name: `${text}:1` }));

test("each name in `peers.txt` is resolved again after a minute, or after two seconds if its lookup failed", () => {
  const list = createPeerList();
  setPeerNames(list, names("a", "b"), at(0));
  expect(dueNames(list, at(0))).toEqual(names("a", "b"));
  expect(dueNames(list, at(100))).toEqual([]);
  recordResolution(list, "a", addressList("10.0.0.1:1"), at(100));
  recordResolution(list, "b", [], at(100));
  expect(dueNames(list, at(101.9))).toEqual([]);
  expect(dueNames(list, at(102))).toEqual(names("b"));
  expect(dueNames(list, at(159.9))).toEqual([]);
  expect(dueNames(list, at(160))).toEqual(names("a"));
});

test("a peer address survives an empty DNS result, and is dropped ten minutes after other addresses replace it", () => {
  const list = createPeerList();
  setPeerNames(list, names("a", "b"), at(0));
  dueNames(list, at(0));
  recordResolution(list, "a", addressList("x"), at(0));
  recordResolution(list, "b", addressList("x", "y"), at(0));
  expect(takePeerListUpdate(list, at(0))?.peers).toEqual([
    { address: "x", name: "a" },
    { address: "y", name: "b" },
  ]);
  recordResolution(list, "a", [], at(60));
  expect(takePeerListUpdate(list, at(60))).toBeNull();
  recordResolution(list, "b", addressList("z"), at(70));
  const peersAt = (seconds: number) => takePeerListUpdate(list, at(seconds))?.peers;
  expect(peersAt(70)).toEqual([
    { address: "x", name: "a" },
    { address: "y", name: "b", left: true },
    { address: "z", name: "b" },
  ]);
  expect(peersAt(669)).toBeUndefined();
  expect(peersAt(670)).toEqual([
    { address: "x", name: "a" },
    { address: "z", name: "b" },
  ]);
});

test("the peer list merges successive partial DNS results for a name, and reports a name that has too many addresses", () => {
  const list = createPeerList();
  setPeerNames(list, names("all"), at(0));
  const addressRange = (from: number, count: number) =>
    addressList(
      ...Array.from({ length: count }, (_, each) => `10.0.${(from + each) >> 8}.${(from + each) & 255}:1`),
    );
  for (const from of [100, 0, 50]) {
    dueNames(list, at(0));
    recordResolution(list, "all", addressRange(from, 150), at(0));
  }
  expect(takePeerListUpdate(list, at(0))).toMatchObject({ peers: { length: 250 }, troubles: [] });
  recordResolution(list, "all", addressRange(0, 1_200), at(1));
  const truncated = takePeerListUpdate(list, at(1));
  expect(truncated?.peers).toHaveLength(ADDRESSES_PER_NAME_MAX);
  expect(truncated?.troubles).toEqual([
    {
      name: "all",
      code: "too_many_addresses",
      fields: { server: "all", total: 1_200, limit: 1_000 },
      what: expect.stringMatching(/1200 addresses, but only 1000/),
    },
  ]);
  recordResolution(list, "all", addressRange(0, 1_200).toReversed(), at(2)); // DNS servers rotate their results.
  expect(takePeerListUpdate(list, at(2))).toBeNull();
});

test("reports an unresolvable name once after ten seconds, and clears the error when it resolves", () => {
  const list = createPeerList();
  setPeerNames(list, names("gone"), at(0));
  const updates: (readonly string[])[] = [];
  for (let second = 0; second < 100; second++) {
    for (const { text } of dueNames(list, at(second))) recordResolution(list, text, [], at(second));
    const update = takePeerListUpdate(list, at(second));
    if (update !== null) updates.push([String(second), ...update.troubles.map(({ name }) => name)]);
  }
  expect(updates).toEqual([["0"], ["10", "gone"]]);
  dueNames(list, at(100));
  recordResolution(list, "gone", addressList("x"), at(100));
  expect(takePeerListUpdate(list, at(100))).toEqual({
    peers: [{ address: "x", name: "gone" }],
    troubles: [],
  });
});

test("a server keeps its peers for a minute when `peers.txt` becomes empty, in case the file is being rewritten", () => {
  const list = createPeerList();
  setPeerNames(list, names("a"), at(0));
  dueNames(list, at(0));
  recordResolution(list, "a", addressList("x"), at(0));
  takePeerListUpdate(list, at(0));
  setPeerNames(list, [], at(10));
  expect(takePeerListUpdate(list, at(10))).toMatchObject({
    peers: [{ address: "x" }],
    troubles: [{ name: "peers.txt" }],
  });
  expect(takePeerListUpdate(list, at(69))).toBeNull();
  expect(takePeerListUpdate(list, at(70))).toEqual({ peers: [], troubles: [] });
});

test("names the peers behind an SRV record by their IP addresses", () => {
  const list = createPeerList();
  setPeerNames(list, names("_ciruela._tcp.a"), at(0));
  dueNames(list, at(0));
  recordResolution(list, "_ciruela._tcp.a", addressList("10.0.0.1:1", "[fe80::1]:1"), at(0));
  expect(takePeerListUpdate(list, at(0))?.peers.map(({ name }) => name)).toEqual(["10.0.0.1", "fe80::1"]);
});

test("removing a name from `peers.txt` drops only the addresses of that name", () => {
  const list = createPeerList();
  setPeerNames(list, names("a", "b"), at(0));
  dueNames(list, at(0));
  recordResolution(list, "a", addressList("x"), at(0));
  recordResolution(list, "b", addressList("y"), at(0));
  takePeerListUpdate(list, at(0));
  setPeerNames(list, names("b", "c"), at(0));
  expect(takePeerListUpdate(list, at(0))?.peers).toEqual([{ address: "y", name: "b" }]);
  recordResolution(list, "a", addressList("x"), at(1)); // A late result for the removed name.
  expect(takePeerListUpdate(list, at(1))).toBeNull();
  expect(dueNames(list, at(1))).toEqual(names("c"));
});
