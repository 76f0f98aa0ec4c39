/** Tests how many unseen servers a host name with several addresses stands for. */
import { expect, test } from "vitest";
import { unseenServers } from "../../../../../kernel/core/model/multi-address-hosts.ts";

test.each([
  ["[a] b", "b"],
  ["a [b] [c]", "[b] [c]"],
  ["a b [c]=x", "b"],
  ["a=x b [c]=x", "b"],
  ["a=x [b]", ""],
])("of the addresses and servers '%s', the addresses '%s' are further servers", (text, expected) => {
  const all = text.split(" ").map((each) => each.split("="));
  const unseen = unseenServers(all.map(([address, server = null]) => ({ address, server, name: "host" })));
  expect([...unseen].map(({ address }) => address).join(" ")).toBe(expected);
});
