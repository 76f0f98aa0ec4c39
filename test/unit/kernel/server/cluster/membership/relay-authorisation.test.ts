/** Tests that a server relays only to listed servers, and presents its cluster key only for requests over TLS. */
import { expect, test } from "vitest";
import { printDelegatedRequest, printRelayRequest } from "../../../../../../kernel/boundary/status/relay.ts";
import { planRelay } from "../../../../../../kernel/server/cluster/membership/relay-authorisation.ts";
import { addressOf, machineOf } from "../../../node-rig.ts";
import { createModuleRig } from "../module-rig.ts";

test.each([
  [2, 1, addressOf(2)],
  [9, 1, addressOf(1)],
  [9, 0, "self"],
  [9, 9, null],
])("relays a request for host %i and machine %i to %s", (host, machine, address) => {
  const { node, see } = createModuleRig();
  see(1);
  const page = "/status/";
  const url = printRelayRequest({
    address: addressOf(host),
    machine: machineOf(machine),
    pages: [page],
    isRetry: false,
  });
  for (const keys of [null, []]) {
    const paths = [keys === null ? page : printDelegatedRequest({ keys, page })];
    expect(planRelay(node, keys, url)).toMatchObject(
      address === null ? { code: "not_listed" } : { value: { address, paths, isDelegated: keys !== null } },
    );
  }
});
