/** Tests the port at which a client looks for a reported peer. */
import { expect, test } from "vitest";
import { qualifyPeerName, resolvePeerName } from "../../../../kernel/client/peer-names.ts";

test.each([
  ["n2", "10.0.0.1:71", undefined, 71],
  ["n2", "10.0.0.1:71", 92, 92],
  ["2001:db8::2", "[2001:db8::1]:71", undefined, 71],
])("resolves peer %s of %s, which reports port %s, with port %i", (name, sender, reported, port) => {
  expect(resolvePeerName(1, qualifyPeerName(sender, name, reported))).toEqual({
    kind: "resolve",
    op: 1,
    name,
    port,
  });
});
