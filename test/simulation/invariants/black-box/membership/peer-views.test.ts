/** Tests the checkers for which peers a server must know once the cluster is quiescent. */
import { expect, test } from "vitest";
import type { Address } from "../../../../../kernel/core/model/ids.ts";
import {
  createMachineIdChecker,
  type LiveServer,
  findPeerViewError,
} from "../../../../../sim/invariants/black-box/membership/peer-views.ts";
import { makeTraceInput, makeStepInput } from "../../../support/checker-inputs.ts";

const server = (host: string, ...peers: readonly string[]): LiveServer => ({
  host,
  address: `${host}:1`,
  machine: `${host}-id`,
  peers: peers.map((each) => `${each}:1`),
});
const OWN = server("n1", "n1", "n2", "n3");
const ALL = [OWN, server("n2", "n1", "n3"), server("n3", "n1")];
const N2 = { machine: "n2-id", address: "n2:1" };
const N3 = { machine: "n3-id", address: "n3:1" };

test("the peer checker requires a server to know exactly the running servers in its peer list, each once and by its current machine ID", () => {
  expect(findPeerViewError(OWN, [N2, N3], ALL)).toBeNull();
  expect(findPeerViewError(OWN, [N2], ALL)).toBe("n1 does not know n3");
  expect(findPeerViewError(OWN, [N2, N3, { machine: "old", address: "n3:1" }], ALL)).toContain(
    "several servers at n3:1",
  );
  expect(findPeerViewError(OWN, [N2, { machine: "old", address: "n3:1" }], ALL)).toBe(
    "n1 knows n3 as old, but its machine ID is n3-id",
  );
  expect(findPeerViewError(OWN, [N2, N3, { machine: "n4-id", address: "n4:1" }], ALL)).toContain(
    "is not in its peer file",
  );
});

test("the peer checker allows a server not to know a peer that is down or whose own peer list omits the server", () => {
  expect(findPeerViewError(server("n3", "n2"), [], [server("n2", "n1")])).toBeNull();
  expect(findPeerViewError(OWN, [N2], [OWN, server("n2", "n1")])).toBeNull();
});

test("the machine ID checker allows a server to log the same ID change twice only after a restart or a late datagram from the old ID", () => {
  const identities = createMachineIdChecker();
  const before = "0a".repeat(16);
  const packet = new Uint8Array(40).fill(0x0a, 13, 29);
  const notice = (): void =>
    identities.onTraceEvent(
      makeTraceInput("peer_id_changed", { fields: { address: "n2:1", before, machine: "b" } }),
    );
  notice();
  identities.onIdleDatagram(
    makeStepInput({ event: { kind: "datagram", from: "n2:1" as Address, bytes: packet } }),
  );
  notice();
  identities.onIdleDatagram(
    makeStepInput({ event: { kind: "datagram", from: "n2:1" as Address, bytes: new Uint8Array(40) } }),
  );
  expect(notice).toThrow("n1 reported a new machine ID at n2:1 again");
  identities.onStart("n1", 0);
  expect(notice).not.toThrow();
});
