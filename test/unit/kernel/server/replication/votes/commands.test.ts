import { expect, test } from "vitest";
import { addressOf, machineOf } from "../../../node-rig.ts";
import { epochOf, idOf, namesOf, PATH, range, startCluster } from "./votes-rig.ts";

const inquire = (cluster, command = null, withPeers = false) =>
  cluster.request({ type: "Voters", path: "/site", withPeers, command }, { waitMs: 2_000 });

function runCommand(action, servers, { replies = {}, fields = {}, isSigned = true, ...options } = {}) {
  const cluster = startCluster({ peers: 3, reply: (to) => replies[to], ...options });
  const { challenge, epochId } = inquire(cluster);
  const command = {
    action,
    challenge,
    epochId,
    machines: servers.map(machineOf),
    signatures: [new Uint8Array(64)],
    ...fields,
  };
  cluster.isSigned = isSigned;
  return { cluster, command, response: inquire(cluster, command), epoch: cluster.directory.stored.epoch };
}
const UNUSED = { member: { isProvisional: true } };
const MAJORITY_DOWN = { replies: { 1: "io", 2: "io" } };

test.each([
  ["not_master_key", "reset", [0], { isSigned: false }, null],
  ["not_master_key", "reset", [0], { fields: { signatures: [] } }, null],
  ["outdated", "reset", [0], { fields: { challenge: idOf(9) } }, null],
  ["outdated", "reset", [0], { fields: { epochId: idOf(9) } }, null],
  ["invalid_list", "reset", [], {}, null],
  ["invalid_list", "reset", [0, 0], {}, null],
  ["already_initialised", "init", [0], {}, null],
  ["not_initialised", "change", [0], { epoch: null }, null],
  ["not_initialised", "change", [0], { peers: 1, epoch: epochOf([0, 1], { cluster: null }) }, null],
  ["server_not_ready", "change", [7], {}, 7],
  ["server_not_ready", "change", [1], { replies: { 1: { member: null } } }, 1],
  ["server_not_ready", "change", [3], { replies: { 3: { epochId: null } } }, 3],
  ["server_not_ready", "reset", [3], { replies: { 3: { isListed: false } } }, 3],
  ["server_not_ready", "reset", [1], MAJORITY_DOWN, 1],
  ["duplicate_machine_id", "change", [3], { peers: 4, replies: { 4: { machine: machineOf(3) } } }, 3],
  ["pinned", "change", [0], { settings: { voters: ["n0", "n1", "n2"] } }, null],
  ["below_voter_count", "change", [0, 1], { settings: { voterCount: 3 } }, null],
  ["no_majority", "change", [0], MAJORITY_DOWN, null],
  ["no_new_majority", "change", [0, 1], { replies: { 1: "io" } }, null],
])(
  "responds with %s to `%s` of %j, and keeps the list (case %#)",
  (code, action, servers, options, culprit) => {
    const { response, epoch } = runCommand(action, servers, options);
    expect(response.refusal).toEqual({ code, machine: culprit && machineOf(culprit) });
    expect(epoch?.isManual).not.toBe(true);
  },
);

const SUCCESSOR = { number: 2, isForced: false, cluster: idOf("c"), replaces: [], previous: { id: idOf(1) } };
test.each([
  ["init", "without an epoch", { epoch: null }, { number: 1, isForced: true, previous: null, replaces: [] }],
  ["init", "of an unused list", { replies: { 1: UNUSED, 2: UNUSED } }, SUCCESSOR],
  ["change", "that keeps a voter that is down", { replies: { 1: "io" } }, SUCCESSOR],
  ["change", "that keeps the size", { settings: { voterCount: 5 } }, SUCCESSOR],
  ["change", "to the pinned list", { settings: { voters: ["n0", "n1", "n3"] } }, SUCCESSOR],
  ["change", "past a leftover force-voters", { settings: { forceVoters: 2 } }, { number: 3 }],
  [
    "reset",
    "that merges a cluster",
    { replies: { 3: { otherCluster: idOf("d"), epochId: idOf(9) } } },
    { isForced: true, replaces: [idOf("c"), idOf("d")] },
  ],
])("carries out `%s` %s", (action, _, options, expected) => {
  const { response, epoch, cluster } = runCommand(action, [0, 1, 3], options);
  expect([response.refusal, namesOf(epoch.members)]).toEqual([null, "n0 n1 n3"]);
  expect(epoch).toMatchObject({ isManual: true, cluster: expect.any(String), ...expected });
  expect(cluster.logged()).toEqual([
    "voters_changed",
    ...(action === "reset" ? ["voters_forced"] : []),
    "voter_active",
  ]);
  expect(cluster.node.votes.resetAt > 0).toBe(action === "reset");
});

test("a refused command cannot be replayed, but an unsigned one does not use up the challenge", () => {
  const { cluster, command } = runCommand("change", [7], { isSigned: false });
  cluster.isSigned = true;
  expect(range(2).map(() => inquire(cluster, command).refusal.code)).toEqual([
    "server_not_ready",
    "outdated",
  ]);
});

test("reports the list, and shows an older release only where it prevents a command", () => {
  const { cluster, response } = runCommand("change", [1], {
    replies: { 1: { member: null }, 3: { member: null } },
  });
  expect(response.voters[1].state).toBe("older_server");
  expect(inquire(cluster, null, true)).toMatchObject({
    cluster: idOf("c"),
    epoch: 1,
    mode: "automatic",
    isGuarded: true,
    isProvisional: false,
    refusal: null,
    voters: ["n0", null, "n2"].map((hostname, at) => ({ hostname, address: addressOf(at), state: "ready" })),
    peers: [{ name: "n3", state: "older_server" }],
  });
  expect(namesOf(inquire(cluster).peers)).toBe("");
  expect(cluster.sentOf("status", 1).map(({ at }) => at)).toEqual([0, 250, 500, 750, 1_000]);
});

test("does not answer from a poll that started before the request", () => {
  const cluster = startCluster({ reply: (to) => to === 2 && "pending" });
  cluster.reply = () => ({});
  expect(inquire(cluster).voters[2].state).toBe("ready");
});

test("fails the waiting requests when the directory leaves the configuration", () => {
  const cluster = startCluster({ reply: () => "pending" });
  cluster.request({ type: "Voters", path: "/site", withPeers: false, command: null });
  cluster.request({ type: "Outcome", path: PATH, attempt: null, waitMs: 9_000 });
  cluster.rig.feed({ kind: "config_changed", directories: [], settings: cluster.node.config.settings });
  cluster.settle();
  expect(cluster.responses).toMatchObject([{ outcome: { kind: "busy" } }, { text: "no_config" }]);
});

test.each([
  ["an automatic list", {}, true, false],
  ["a manual list", { epoch: epochOf([0, 1, 2], { isManual: true }) }, true, true],
  ["an automatic list by an older client", {}, false, true],
])(
  "a reset of %s declares the silent servers lost, and keeps the mode if the client can follow it",
  (_, options, keepsMode, isManual) => {
    const cluster = startCluster(options);
    const { challenge, epochId } = inquire(cluster);
    const machines = [0, 1, 2].map(machineOf);
    const command = { action: "reset", challenge, epochId, machines, signatures: [new Uint8Array(64)] };
    cluster.request(
      { type: "Voters", path: "/site", withPeers: true, command, keepsMode },
      { waitMs: 2_000 },
    );
    expect(cluster.directory.stored.epoch).toMatchObject({ isForced: true, isManual });
    expect(cluster.node.votes.resetAt).toBeGreaterThan(0);
  },
);
