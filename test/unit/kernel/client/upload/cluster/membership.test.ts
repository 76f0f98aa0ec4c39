/** Tests which servers an upload counts as members while peer lists and addresses change. */
import { expect, test } from "vitest";
import {
  addressesOfMachine,
  serverNameOf,
} from "../../../../../../kernel/client/upload/cluster/addresses.ts";
import {
  addJoinedServers,
  currentMembers,
} from "../../../../../../kernel/client/upload/cluster/apply-membership-changes.ts";
import {
  discoverHosts,
  handleCandidateResolved,
  resolveCandidate,
  setServerName,
  sharedNames,
} from "../../../../../../kernel/client/upload/cluster/discovery.ts";
import {
  countAcceptingServers,
  serversMissingImage,
} from "../../../../../../kernel/client/upload/cluster/report-server-lists.ts";
import {
  createClusterMembership,
  updateMembership,
} from "../../../../../../kernel/client/upload/cluster/track-peer-lists.ts";
import { addressOf, machineOf, uploadTo } from "../transfer-fixture.ts";

/** In `a:bC`, the server `a` sees `b` and lists `c` as silent. A server `x` has the address and the name of `b`. */
function surveyOf(text: string, status) {
  const at = (id) => `@${id.toLowerCase().replace("x", "b")}`;
  const survey = { servers: new Map(), sightings: new Map(), silent: new Map() };
  for (const [machine, list] of text.split(",").map((each) => each.split(":"))) {
    const peers = new Set(list.match(/[a-z]/g));
    const silent = (list.match(/[A-Z]/g) ?? []).map((id) => ({ addr: at(id), name: `n${at(id)}` }));
    const page = {
      machine,
      silent,
      copies: [],
      problems: [],
      run: "r",
      knownPeers: 0,
      isListResolved: true,
      ...status,
    };
    const phase = list.includes("!") ? "silent" : "done";
    survey.servers.set(at(machine), { address: at(machine), phase, hasResponded: true, peers, page });
    for (const id of peers) survey.sightings.set(at(id), { machine: id, name: `n${at(id)}` });
    for (const { addr } of silent) survey.silent.set(addr, {});
  }
  return survey;
}

test.each([
  ["once, after two omissions", "a:b a: a: a:", "- ? b -", {}],
  ["only after consecutive omissions", "a:b a: a:B a: a:", "- ? - ? b", {}],
  ["only after complete responses", "a:b a:! a:!", "- - -", {}],
  ["again after its return", "a:b a: a: a:b a: a:", "- ? b - ? b", {}],
  ["only while it does not respond", "a:b a: a:,b: a: b: a:", "- ? - b - b", {}],
  ["only when every lister has omitted it", "a:b,c:b a: a: c: c:", "- ? - ? b", {}],
  ["together with its lister", "a:bc,c:b a: a:", "- ? bc", {}],
  ["only if the lister of its lister leaves", "a:bc,c:b,d:c a: a:", "- ? -", {}],
  ["if its lister's successor omits it", "b:c x: x:", "- ? c", {}],
  ["only if that lister is gone", "b:c x:b x:b", "- - -", {}],
  ["under its address if it was never seen", "a:B a: a:", "- ? @b", { knownPeers: null }],
  ["under its ID once it was seen", "a:B a:b a: a:", "- - ? b", {}],
  ["only while nothing responds at its address", "a:B a: a:,b:", "- ? -", {}],
  ["an older server's list if it has a successor", "a:b a:x a:x", "- ? b", { silent: null }],
  ["an older server's list only for a namesake", "a:b a:c a:c", "- ? -", { silent: null }],
  ["an older server's list only for a new namesake", "a:xb a:x a:x", "- ? -", { silent: null }],
])("a server leaves %s", (_, surveys, expected, status) => {
  const membership = createClusterMembership();
  const results = surveys.split(" ").map((text) => {
    const { left, isUndecided } = updateMembership(membership, surveyOf(text, status), () => null, {
      mono: 0,
    });
    return (
      left.map(({ machine, addresses }) => machine ?? [...addresses]).join("") + (isUndecided ? "?" : "") ||
      "-"
    );
  });
  expect(results.join(" ")).toBe(expected);
});

const ROW = { machine: "m", address: "a", addresses: ["a"], answered: true };
test.each([
  [[false], false, [], []],
  [[], false, [], ["a"]],
  [[true], false, [{ ...ROW, address: "b" }], []],
  [[], true, [], []],
  [[true], true, [ROW], []],
  [[], true, [{ ...ROW, answered: false }], []],
  [[false], true, [{ ...ROW, answered: false }], ["a"]],
])(
  "keeps a member that a survey has missed, and drops one that has left (%#)",
  (expected, hasLeft, found, listed) => {
    const membership = { members: new Map([["m", { hasLeft, addresses: ["a"] }]]) };
    const survey = { servers: new Set(listed), reportedAddresses: new Set(listed) };
    expect(currentMembers({ membership }, survey, found, [ROW]).map(({ answered }) => answered)).toEqual(
      expected,
    );
  },
);

test.each([
  ["up undiscovered", {}, 1, 2, ""],
  ["up", {}, 2, 2, ""],
  ["down undiscovered", {}, 2, 2, "membership"],
  ["up undiscovered", { address: "10.0.0.2:2" }, 2, 2, "membership"],
  ["down undiscovered", { address: "10.0.0.2:2" }, 2, 1, ""],
  ["up undiscovered", { isConfigured: null }, 2, 1, ""],
])(
  "a peer that is '%s' with %j in survey %i makes %i members",
  (words, facts, completedCount, ...expected) => {
    const { state, transfer, takeTypes } = uploadTo(["accepted", words], { surveys: { completedCount } });
    Object.assign(transfer.surveyed.machines[0], { isConfigured: true }, facts);
    addJoinedServers(state, transfer.cluster, {
      servers: new Map([[addressOf(1), { peers: [machineOf(2)] }]]),
    });
    expect([transfer.discovered.size, takeTypes()]).toEqual(expected);
  },
);

test.each([
  ["accepted up", 1, [null]],
  ["undiscovered accepted", 1, [null]],
  ["undiscovered down", 0, [null]],
  ["aborted=io rejected=x", 0, ["io"]],
  ["undiscovered up rejected=x", 0, ["x"]],
  ["up rejected=no_config", 0, []],
  ["undiscovered accepted confirmed", 1, []],
  ["undiscovered accepted up forwarded", 1, []],
  ["undiscovered up forwarded", 0, []],
])(
  "a server that is '%s' counts as %i accepting, and is missing for the reasons %j",
  (words, ...expected) => {
    const { transfer } = uploadTo([words]);
    expect([
      countAcceptingServers(transfer),
      serversMissingImage(transfer).map(({ refusal }) => refusal),
    ]).toEqual(expected);
  },
);

const [OWN, OTHER, SPARE] = [1, 2, 3].map(addressOf);
test.each([
  [[], false, OWN],
  [[OTHER], true, OTHER],
  [[SPARE, OTHER], false, OWN],
  [[SPARE, addressOf(4)], true, OWN],
  [["[::3]:1", "[::4]:1"], true, OWN],
  [["[::3]:1", SPARE], true, "[::3]:1"],
  [["[::3]:1", OWN], true, OWN],
  [["10.0.0.1:2"], false, OWN],
])("a name that resolves to %j is dialled (%s), and shown as %s", (addresses, isDialled, shown) => {
  const [{ transfer }, machine] = [uploadTo(["up", "done"]), machineOf(1)];
  setServerName(transfer, machine, "name:1");
  handleCandidateResolved({ cluster: transfer.cluster, name: "name:1" }, addresses);
  expect(addressesOfMachine(transfer, machine)).toEqual(isDialled ? addresses : [OWN]);
  expect(serverNameOf(transfer, machine).address).toBe(shown);
});

test("a name is shared only while two servers have it", () => {
  const { transfer } = uploadTo(["up"]);
  const shared = [OWN, null, OWN, OTHER].map((name) => {
    setServerName(transfer, machineOf(2), name);
    return [...sharedNames(transfer)];
  });
  expect(shared).toEqual([[OWN], [], [OWN], []]);
});

test("keeps 256 candidates, and resolves each once, 64 at a time", () => {
  const { state, transfer, take } = uploadTo([]);
  const { cluster } = transfer;
  discoverHosts(transfer, OWN, new Map(Array.from({ length: 300 }, (_, n) => [machineOf(n), `n${n}`])));
  const names = [...cluster.candidates.keys()];
  for (const expected of [names.slice(0, 64), [names[64]]]) {
    for (const name of names) resolveCandidate(state, cluster, name);
    expect(take().map(({ name }) => `${name}:1`)).toEqual(expected);
    handleCandidateResolved({ cluster, name: names[0] }, []);
  }
  expect([names.length, transfer.discovered.size]).toEqual([256, 300]);
});
