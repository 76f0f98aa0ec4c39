/** Tests how the names in `peers.txt` are resolved, refreshed and turned into updates of the peer addresses. */
import { expect, test } from "vitest";
import type { Address, MonoMs } from "../../kernel/ids.ts";
import {
  ADDRESSES_OF_NAME_MAX,
  createPeerList,
  dueNames,
  learned,
  newsOf,
  setNames,
} from "../../kernel/peer-list.ts";

const at = (seconds: number) => (seconds * 1_000) as MonoMs;
const to = (...addresses: readonly string[]) => addresses as readonly Address[];
const names = (...texts: readonly string[]) => texts.map((text) => ({ text, name: `${text}:1` }));

test("resolves each name once, then again after a minute, or after two seconds if the lookup failed", () => {
  const list = createPeerList();
  setNames(list, names("a", "b"), at(0));
  expect(dueNames(list, at(0))).toEqual(names("a", "b"));
  expect(dueNames(list, at(100))).toEqual([]);
  learned(list, "a", to("10.0.0.1:1"), at(100));
  learned(list, "b", [], at(100));
  expect(dueNames(list, at(101.9))).toEqual([]);
  expect(dueNames(list, at(102))).toEqual(names("b"));
  expect(dueNames(list, at(159.9))).toEqual([]);
  expect(dueNames(list, at(160))).toEqual(names("a"));
});

test("keeps addresses after an empty DNS result, retires replaced ones after ten minutes, and lists each address once", () => {
  const list = createPeerList();
  setNames(list, names("a", "b"), at(0));
  dueNames(list, at(0));
  learned(list, "a", to("x"), at(0));
  learned(list, "b", to("x", "y"), at(0));
  expect(newsOf(list, at(0))?.peers).toEqual([
    { address: "x", name: "a" },
    { address: "y", name: "b" },
  ]);
  learned(list, "a", [], at(60));
  expect(newsOf(list, at(60))).toBeNull();
  learned(list, "b", to("z"), at(70));
  const peersAt = (seconds: number) => newsOf(list, at(seconds))?.peers;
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

test("accumulates partial DNS results for a name, and reports when it exceeds the address limit", () => {
  const list = createPeerList();
  setNames(list, names("all"), at(0));
  const some = (from: number, count: number) =>
    to(...Array.from({ length: count }, (_, each) => `10.0.${(from + each) >> 8}.${(from + each) & 255}:1`));
  for (const from of [100, 0, 50]) {
    dueNames(list, at(0));
    learned(list, "all", some(from, 150), at(0));
  }
  expect(newsOf(list, at(0))).toMatchObject({ peers: { length: 250 }, troubles: [] });
  learned(list, "all", some(0, 1_200), at(1));
  const cut = newsOf(list, at(1));
  expect(cut?.peers).toHaveLength(ADDRESSES_OF_NAME_MAX);
  expect(cut?.troubles).toEqual([
    { name: "all", what: expect.stringMatching(/1200 addresses, but only 1000/) },
  ]);
  learned(list, "all", some(0, 1_200).toReversed(), at(2)); // DNS servers rotate their results.
  expect(newsOf(list, at(2))).toBeNull();
});

test("reports an unresolvable name once after ten seconds, and clears the error when it resolves", () => {
  const list = createPeerList();
  setNames(list, names("gone"), at(0));
  const told: (readonly string[])[] = [];
  for (let second = 0; second < 100; second++) {
    for (const { text } of dueNames(list, at(second))) learned(list, text, [], at(second));
    const news = newsOf(list, at(second));
    if (news !== null) told.push([String(second), ...news.troubles.map(({ name }) => name)]);
  }
  expect(told).toEqual([["0"], ["10", "gone"]]);
  dueNames(list, at(100));
  learned(list, "gone", to("x"), at(100));
  expect(newsOf(list, at(100))).toEqual({ peers: [{ address: "x", name: "gone" }], troubles: [] });
});

test("keeps the previous peers for a minute when the file becomes empty, in case it is being rewritten", () => {
  const list = createPeerList();
  setNames(list, names("a"), at(0));
  dueNames(list, at(0));
  learned(list, "a", to("x"), at(0));
  newsOf(list, at(0));
  setNames(list, [], at(10));
  expect(newsOf(list, at(10))).toMatchObject({
    peers: [{ address: "x" }],
    troubles: [{ name: "peers.txt" }],
  });
  expect(newsOf(list, at(69))).toBeNull();
  expect(newsOf(list, at(70))).toEqual({ peers: [], troubles: [] });
});

test("names the peers behind an SRV record by their IP addresses", () => {
  const list = createPeerList();
  setNames(list, names("_ciruela._tcp.a"), at(0));
  dueNames(list, at(0));
  learned(list, "_ciruela._tcp.a", to("10.0.0.1:1", "[fe80::1]:1"), at(0));
  expect(newsOf(list, at(0))?.peers.map(({ name }) => name)).toEqual(["10.0.0.1", "fe80::1"]);
});

test("drops the addresses of a name that is removed from the file, and keeps those of the other names", () => {
  const list = createPeerList();
  setNames(list, names("a", "b"), at(0));
  dueNames(list, at(0));
  learned(list, "a", to("x"), at(0));
  learned(list, "b", to("y"), at(0));
  newsOf(list, at(0));
  setNames(list, names("b", "c"), at(0));
  expect(newsOf(list, at(0))?.peers).toEqual([{ address: "y", name: "b" }]);
  learned(list, "a", to("x"), at(1)); // A late result for the removed name.
  expect(newsOf(list, at(1))).toBeNull();
  expect(dueNames(list, at(1))).toEqual(names("c"));
});
