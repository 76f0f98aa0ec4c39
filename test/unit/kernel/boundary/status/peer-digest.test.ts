/** Tests the digest with which a client compares the peer lists of servers. */
import { expect, test } from "vitest";
import { digestOfPeers } from "../../../../../kernel/boundary/status/peer-digest.ts";

const peerAt = (machine: number, host = machine) => ({
  machine: String(machine).padStart(32, "0"),
  address: `10.0.0.${host}:24783`,
});

test("two servers of one cluster have the same digest once each is added to its own list", () => {
  const first = digestOfPeers([peerAt(1)], digestOfPeers([peerAt(2), peerAt(3)]));
  expect(digestOfPeers([peerAt(3)], digestOfPeers([peerAt(2), peerAt(1)]))).toBe(first);
});

test("the digest changes if a peer is missing or two peers swap addresses", () => {
  const lists = [[peerAt(1), peerAt(2)], [peerAt(1)], [peerAt(1, 2), peerAt(2, 1)], []];
  expect(new Set(lists.map((each) => digestOfPeers(each))).size).toBe(lists.length);
});

test("the digest of a list never changes, because clients compute it for servers of other releases", () => {
  expect(digestOfPeers([peerAt(1), peerAt(2)])).toBe("29563fdbec3a08550bb33e040eed614e");
});
