import { expect, test } from "vitest";
import { printRelayResponse } from "../../../../../kernel/boundary/status/relay.ts";
import { runUpdateRoutine } from "../../../../../adapters/client/update/run-routine.ts";
import { pollSignerAcceptance } from "../../../../../kernel/client/update/signer-acceptance.ts";

const [SIGNER, OTHER] = ["a".repeat(64), "b".repeat(64)];
const pageWith = (site) => ({ hostname: "h", machine_id: "1", mode: "open", now: 0, directories: { site } });
const UP = { answered: true, isConfigured: true, features: ["records"] };
const SERVERS = {
  accepts: { ...UP, page: pageWith({ deploy_keys: [SIGNER] }) },
  retired: { ...UP, page: pageWith({ deploy_keys: [OTHER], retired_keys: [SIGNER] }) },
  rejects: { ...UP, page: pageWith({ deploy_keys: [OTHER] }) },
  relayed: {
    ...UP,
    relayedBy: "relay",
    relayRoute: { relay: "relay", target: { address: null, machine: "1".repeat(32) } },
  },
  fails: { ...UP, page: null },
  legacy: { ...UP, features: [] },
  unconfigured: { ...UP, isConfigured: false },
  down: { answered: false, isConfigured: null, silence: null },
  denies: { answered: false, isConfigured: null, silence: null, refusesKeys: true },
};

test.each([
  ["accepts", true],
  ["accepts retired rejects", true],
  ["accepts relayed down", true],
  ["accepts legacy legacy unconfigured", true],
  ["accepts down", true],
  ["accepts rejects", false],
  ["accepts denies", false],
  ["accepts fails", false],
  ["accepts rejects rejects", false],
  ["accepts rejects down", false],
  ["accepts down down", false],
  ["rejects down", false],
  ["legacy legacy", false],
])("the servers `%s` accept a signer: %s", async (states, expected) => {
  const servers = states.split(" ").map((state, at) => ({ ...SERVERS[state], address: `${at}` }));
  const relayed = printRelayResponse([{ status: 200, page: SERVERS.accepts.page }]);
  const page = ({ address }) => Promise.resolve(address === "relay" ? relayed : servers[address].page);
  const acceptance = await runUpdateRoutine(pollSignerAcceptance("/site/a", [{ key: SIGNER }], [], servers), {
    page,
  });
  expect(acceptance.isAccepted).toBe(expected);
});
