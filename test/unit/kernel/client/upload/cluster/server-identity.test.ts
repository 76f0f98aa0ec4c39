/** Tests that the uploader credits the right server when servers share a machine ID or an address. */
import { expect, test } from "vitest";
import {
  recordListedAddress,
  serverNameOf,
} from "../../../../../../kernel/client/upload/cluster/addresses.ts";
import {
  serversMissingImage,
  serversWithImage,
} from "../../../../../../kernel/client/upload/cluster/report-server-lists.ts";
import { confirmerOf } from "../../../../../../kernel/client/upload/progress/confirmer.ts";
import { ensureServer } from "../../../../../../kernel/client/upload/server-records.ts";
import { addressOf, machineOf, uploadTo } from "../transfer-fixture.ts";

const [FIRST, SECOND, REPLACED] = [1, 2, 3].map(machineOf);
const ADDRESS = addressOf(1);

test.each([
  ["up", FIRST, FIRST, FIRST],
  ["up", FIRST, SECOND, null],
  ["up", SECOND, FIRST, null],
  ["up", null, SECOND, SECOND],
  ["up", FIRST, null, ADDRESS],
  ["up", REPLACED, FIRST, FIRST],
  ["up", REPLACED, SECOND, null],
  ["up misrouted", FIRST, null, null],
  ["up misrouted", null, SECOND, null],
  ["up misrouted", FIRST, FIRST, FIRST],
  ["up copy confirmed", FIRST, FIRST, ADDRESS],
])(
  "a confirmation at the address of a server that is '%s' counts only for its sender (%#)",
  (words, machine, confirmer, expected) => {
    const { transfer } = uploadTo([words, "up"]);
    expect(confirmerOf(transfer, machine, [addressOf(2)])).toBeNull();
    Object.assign(ensureServer(transfer, ADDRESS), { isConfirmed: true, confirmer });
    expect(confirmerOf(transfer, machine, [addressOf(2), ADDRESS])).toBe(expected);
  },
);

test.each([
  ["accepted", false, [], [1, 2]],
  ["forwarded", false, [1, 2], []],
  ["forwarded", true, [], [1, 2]],
  ["accepted done", true, [1], [2]],
  ["accepted confirmed", true, [1], [2]],
])(
  "if one of two servers with the same ID is '%s' (polled: %s), %j have the image and %j do not",
  (words, isPolled, ...expected) => {
    const { transfer } = uploadTo([`up copy ${words}`, "up copy undiscovered"]);
    transfer.surveyed.machines[1].machine = FIRST;
    if (isPolled) ensureServer(transfer, ADDRESS).confirmPoll = {};
    expect([serversWithImage(transfer), serversMissingImage(transfer)]).toMatchObject(
      expected.map((numbers) => numbers.map((n) => ({ machine: FIRST, address: addressOf(n) }))),
    );
  },
);

test("shows the address of a load balancer for only one of the servers behind it", () => {
  const { transfer } = uploadTo(["up", "up"]);
  const shown = [FIRST, SECOND, FIRST].map((machine) => {
    transfer.cluster.book.machineAt.set(addressOf(9), machine);
    return serverNameOf(transfer, machine).address;
  });
  expect(shown).toEqual([9, 2, 9].map(addressOf));
});

test("records the listed addresses of at most 10,000 servers, and ignores names and local addresses", () => {
  const { transfer } = uploadTo([]);
  for (let n = 1; n <= 10_001; n++) recordListedAddress(transfer.cluster, machineOf(n), ADDRESS);
  for (const text of [addressOf(2), "n1:1", "127.0.0.1:1"])
    recordListedAddress(transfer.cluster, FIRST, text);
  expect([1, 10_000, 10_001].map((n) => serverNameOf(transfer, machineOf(n)).address)).toEqual([
    addressOf(2),
    ADDRESS,
    null,
  ]);
});
