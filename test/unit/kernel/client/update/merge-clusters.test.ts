/** Tests which of the hosts that a user has named count as one cluster. */
import { expect, test } from "vitest";
import { printRelayResponse } from "../../../../../kernel/boundary/status/relay.ts";
import { mergeClusters } from "../../../../../kernel/client/update/merge-clusters.ts";
import { addressOf, machineOf } from "../upload/transfer-fixture.ts";
import { runScripted } from "./scripted-routine.ts";

/** `peers` maps machine numbers to address numbers. `relayed` is the process that a host's relay reaches. */
test.each([
  ["1 2", "are unrelated", [{}, {}]],
  ["1,3 2", "are peers", [{ peers: { 3: 3 } }, {}, {}]],
  ["1,2,3", "are known only to the last", [{}, {}, { peers: { 1: 1, 2: 2 } }]],
  ["1,2", "are one process", [{}, { run: "1" }]],
  ["1,2", "are peers behind tunnels", [{ peers: { 2: 9 }, relayed: "2" }, {}]],
  ["1 2", "are in cloned clusters", [{ peers: { 2: 9 }, relayed: "9" }, {}]],
  ["1 2", "share only an address", [{ peers: { 9: 2 } }, {}]],
  ["1 2", "report no process", [{ run: null }, { run: null }]],
  ["1 2", "do not all respond", [{ peers: { 2: 2 } }, null]],
])("forms the clusters %s from hosts that %s", (expected, _, hosts) => {
  const clusters = hosts.map((_, at) => ({ name: `${at + 1}`, entryPoints: [`${at + 1}`] }));
  const page = ({ address, target }) => {
    const n = address.at(-3);
    if (hosts[n - 1] === null) return null;
    const { peers = {}, run = n, relayed } = hosts[n - 1];
    if (target === "/status/") return { machine_id: machineOf(n), run };
    if (target !== "/peers/") return printRelayResponse([{ status: 200, page: { run: relayed } }]);
    return Object.fromEntries(
      Object.entries(peers).map(([id, at]) => [machineOf(id), { addr: addressOf(at), name: "n" }]),
    );
  };
  const { result } = runScripted(mergeClusters(clusters), {
    resolve: [({ name }) => [addressOf(name)]],
    page: [page],
  });
  expect(result.map(({ entryPoints }) => entryPoints.join()).join(" ")).toBe(expected);
});
