/** Tests which reported addresses a client accepts. */
import { expect, test } from "vitest";
import { isIpAndPort, withoutLocalAddresses } from "../../../../kernel/client/local-addresses.ts";

const REMOTE = ["10.0.127.1:1", "169.255.0.1:1", "[::2]:1", "[fec0::1]:1"];

test.each(["0.0.0.0:1", "127.0.0.9:1", "169.254.0.1:1", "[::]:1", "[::1]:1", "[fe80::1]:1", "[febf::1]:1"])(
  "accepts the reported address %s only if an entry point is local too",
  (local) => {
    expect(withoutLocalAddresses([local, ...REMOTE], REMOTE)).toEqual(REMOTE);
    expect(withoutLocalAddresses([local], [...REMOTE, "127.0.0.1:2"])).toEqual([local]);
  },
);

test("accepts only a literal IP address with a port", () => {
  const valid = [...REMOTE, "[2001:DB8::1]:65535"];
  const invalid = ["n1:1", "10.0.0.1", "n10.0.0.1:1", "10.0.0.1:1/", "10.0.0.1:123456", "[abc]:1"];
  expect([...valid, ...invalid].filter(isIpAndPort)).toEqual(valid);
});
