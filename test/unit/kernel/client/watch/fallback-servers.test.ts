/** Tests the selection of a mount's fallback servers. */
import { expect, test } from "vitest";
import type { JsonPage } from "../../../../../kernel/boundary/status/json-values.ts";
import type { IndexProvenance } from "../../../../../kernel/client/read/reader.ts";
import { findFallbackServers } from "../../../../../kernel/client/watch/fallback-servers.ts";
import type { MonoMs } from "../../../../../kernel/core/model/ids.ts";

/** Without `peers`, the server never responds. */
function find(peers?: JsonPage) {
  const provenance = { address: "10.0.0.9:24783", hosts: new Set("abcdefg") } as unknown as IndexProvenance;
  const routine = findFallbackServers(provenance);
  for (let now = 0; ;) {
    const next = routine.next(now as MonoMs);
    if (next.done === true) return { now, found: next.value };
    if (next.value.kind === "wait") now = next.value.until;
    if (next.value.kind === "start" && peers !== undefined) next.value.task.result = peers;
  }
}

test("selects at most four peers that serve the directory and have an IP address", () => {
  const addresses = [1, 2, 3, 4, 5].map((number) => `10.0.0.${number}:24783`);
  const rows = ["10.0.0.8:24783", "web1:24783", 7, ...addresses].map((addr, at) => [
    "xabcdefg"[at],
    { addr },
  ]);
  expect(find(Object.fromEntries(rows))).toEqual({ now: 0, found: addresses.slice(0, 4) });
});

test("selects no fallback if the server does not send its peers within a second", () => {
  expect(find()).toEqual({ now: 1_000, found: [] });
});
