/** Tests that the record of failed connection attempts is bounded. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../kernel/boundary/config.ts";
import type { Effect } from "../../../../kernel/boundary/effect.ts";
import type { Address, MonoMs } from "../../../../kernel/core/model/ids.ts";
import { handleConnClosed, connectionTo, createConnectionTable } from "../../../../kernel/rpc/connections.ts";

test("the connection table remembers a limited number of addresses that it failed to connect to, and evicts the oldest first", () => {
  const links = createConnectionTable<string>(DEFAULT_LIMITS, []);
  const out: Effect[] = [];
  const address = (nth: number) => `10.0.${nth >> 8}.${nth & 255}:1` as Address;
  for (let nth = 0; nth < 5_000; nth++) {
    const now = (nth * 1_000) as MonoMs;
    const conn = connectionTo(links, address(nth), now, out);
    if (conn === null) throw new Error("dialling a new address must succeed");
    handleConnClosed(links, conn, now);
  }
  expect(links.failures.size).toBeLessThanOrEqual(4_096);
  expect([links.failures.has(address(0)), links.failures.has(address(4_999))]).toEqual([false, true]);
});
