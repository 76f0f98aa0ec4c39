/** Tests when an upload surveys its cluster, and what it concludes about clocks and departed servers. */
import { expect, test } from "vitest";
import { digestOfPeers } from "../../../../../../kernel/boundary/status/peer-digest.ts";
import { dropDepartedServers } from "../../../../../../kernel/client/upload/cluster/apply-membership-changes.ts";
import { reportClockSkew } from "../../../../../../kernel/client/upload/cluster/clock-skew.ts";
import {
  awaitsFailureDiagnosis,
  awaitsPeerDiscovery,
  handleSurveyResponse,
  surveyWhenDue,
} from "../../../../../../kernel/client/upload/cluster/periodic-surveys.ts";
import { recordPeerListEntry } from "../../../../../../kernel/client/upload/cluster/track-peer-lists.ts";
import { addressOf, machineOf, START, times, uploadTo } from "../transfer-fixture.ts";

const [PAIR, MADE] = [times(2, "accepted up"), { condition: { outcome: { kind: "made" } } }];
const POSTPONED = { surveys: { latestAt: START + 5_000 } };

function startsSurvey({ state, transfer, takeTypes }): boolean {
  surveyWhenDue(state, transfer.cluster);
  return takeTypes() === "resolve";
}

test.each([
  [2_000, PAIR, {}],
  [500, PAIR, MADE],
  [0, PAIR, { confirm: "all" }],
  [0, PAIR, { confirm: "majority" }],
  [0, ["accepted done"], {}],
  [2_000, ["accepted done", "offered undiscovered"], {}],
  [2_000, ["accepted done", "accepted undiscovered"], {}],
  [2_000, ["accepted done", "up"], {}],
  [5_000, PAIR, POSTPONED],
  [2_000, ["rejected=x"], POSTPONED],
  [0, PAIR, { ...POSTPONED, transfer: { clocks: "wanted" } }],
  [2_000, times(8, "accepted"), {}],
  [4_500, times(9, "accepted"), {}],
  [10_000, times(21, "accepted"), {}],
  [500, ["accepted", ...times(8, "done")], MADE],
  [2_000, times(9, "accepted done"), { confirm: "all" }],
  [0, times(9, "accepted confirmed"), { confirm: "all" }],
])("a survey is due after %i ms (%#)", (ms, servers, options) => {
  expect([ms - 1, ms].map((at) => startsSurvey(uploadTo(servers, { ...options, at })))).toEqual([
    false,
    true,
  ]);
});

test.each([
  [["offered"], {}],
  [PAIR, { finished: {} }],
  [PAIR, { begunAt: null }],
])("no survey starts for %j with %j", (servers, transfer) => {
  expect(startsSurvey(uploadTo(servers, { transfer, at: 60_000 }))).toBe(false);
});

test.each([
  [false, [], [1], 0],
  [true, [], [1], 1],
  [true, [], [1, 3], 0],
  [true, ["entry undiscovered"], [1], 0],
  [true, ["confirmed"], [1], 0],
])(
  "peer digests replace a survey only if they have just accounted for every server (%#)",
  (isSurveyed, others, peers, at) => {
    const upload = uploadTo([...times(2, "entry accepted confirmed"), ...others], { confirm: "all", at });
    const memberOf = (number) => ({ machine: machineOf(number), address: addressOf(number) });
    const confirmation = (number, listed) => ({
      ...memberOf(number),
      digest: digestOfPeers(listed.map(memberOf)),
    });
    upload.transfer.confirmedMachines
      .set(machineOf(1), confirmation(1, [2]))
      .set(machineOf(2), confirmation(2, peers));
    expect(startsSurvey(upload)).toBe(isSurveyed);
  },
);

test.each([
  [1_000, awaitsPeerDiscovery],
  [2_000, awaitsFailureDiagnosis],
])("a result waits %i ms for the first survey, then uses its findings so far", (ms, awaits) => {
  const upload = uploadTo(["accepted done"], {
    surveys: { completedCount: 0, hasResults: false },
    transfer: { decidedAt: START },
  });
  startsSurvey(upload);
  for (const at of [0, ms - 1, ms]) {
    upload.setTime(at);
    expect(awaits(upload.state, upload.transfer)).toBe(at < ms);
    expect([upload.transfer.cluster.surveys.hasResults, upload.take()]).toEqual([at === ms, []]);
  }
});

test.each([
  [-60_000, [0], []],
  [-60_001, [], [{ wrong: null, agreeing: 0 }]],
  [-400_000, [0, 60_000, -400_000], [{ wrong: "server", agreeing: 2 }]],
  [-400_000, [-340_000], [{ wrong: "client", agreeing: 1 }]],
])("a skew of %i ms is attributed once, by the other clocks %j", (aheadMs, others, reports) => {
  const servers = [
    `up ahead=${aheadMs} rejected=timestamp_in_future`,
    "down",
    ...others.map((ms) => `up ahead=${ms}`),
  ];
  const { state, transfer, take } = uploadTo(servers, { transfer: { clocks: "wanted" } });
  for (const expected of [reports, []]) {
    reportClockSkew(state, transfer, transfer.surveyed.machines);
    expect(take()).toMatchObject(expected);
  }
});

/** Returns a survey in which only the first server responds, and has no live peers. */
function surveyOf(status, more = {}) {
  const page = {
    machine: machineOf(1),
    run: "a",
    knownPeers: 0,
    isListResolved: true,
    copies: [],
    silent: [],
    problems: [],
    ...status,
  };
  const server = { address: addressOf(1), phase: "done", hasResponded: true, peers: new Set(), page };
  return {
    servers: new Map([[addressOf(1), server]]),
    sightings: new Map(),
    silent: new Map(),
    reportedAddresses: new Set(),
    ...more,
  };
}

test.each([
  [2, {}],
  [null, { silent: null }],
  [null, { knownPeers: null }],
  [null, { knownPeers: 1 }],
  [null, { silent: [{ addr: addressOf(2), name: "x" }] }],
  [2, { silent: [{ addr: addressOf(3), name: "n2" }] }],
  [null, { copies: [{ addr: "x", machine: machineOf(2) }] }],
  [2, { copies: [{ addr: "x" }], knownPeers: 1 }],
  [null, { problems: [{ about: "peer n2" }] }],
  [null, { isListResolved: false }],
  [3, { isListResolved: false, problems: [{ about: "peer n3" }] }],
  [3, { isListResolved: null }],
  [2, { isListResolved: null, run: null }],
  [2, { isListResolved: null, upMs: 15_000 }],
  [null, { isListResolved: null, upMs: 14_999 }],
  [null, {}, { silent: new Map([[addressOf(2), {}]]) }],
  [null, {}, { sightings: new Map([[addressOf(2), { machine: machineOf(2) }]]) }],
])("an omitted server leaves in survey %s if its peer reports %j", (leavesAt, status, more) => {
  const { state, transfer, takeTypes, setTime } = uploadTo(["accepted", "accepted done confirmed"]);
  recordPeerListEntry(transfer.cluster.membership, machineOf(1), {
    machine: machineOf(2),
    address: addressOf(2),
    name: "n2",
  });
  for (let round = 1; round <= (leavesAt ?? 4); round++) {
    setTime(round * 15_000);
    dropDepartedServers(state, transfer.cluster, surveyOf(status, more));
    expect(takeTypes()).toBe(round === leavesAt ? "membership close" : "");
  }
  expect(transfer.servers.get(addressOf(2)).isConfirmed).toBe(leavesAt === null);
  expect([...transfer.cluster.candidates.values()].flat().includes(addressOf(2))).toBe(leavesAt === null);
});

test.each([
  ["disconnected", [], false, false],
  ["disconnected done", [], false, true],
  ["accepted", [], true, true],
  ["disconnected", [addressOf(2)], true, true],
])(
  "forgets the old address of a moved server unless it is in use: %s %j",
  (server, listed, isKept, isAccepted) => {
    const { state, transfer } = uploadTo(["accepted", server]);
    const [{ book, candidates }, machine, address] = [transfer.cluster, machineOf(2), addressOf(2)];
    for (const map of [book.listedAt, book.shownAt]) map.set(machine, address);
    book.machineAt.set(address, machine);
    const sightings = new Map([[addressOf(3), { machine }]]);
    dropDepartedServers(
      state,
      transfer.cluster,
      surveyOf({}, { sightings, reportedAddresses: new Set(listed) }),
    );
    expect([
      book.shownAt.has(machine),
      book.machineAt.has(address),
      candidates.get(address).length > 0,
    ]).toEqual(times(3, isKept));
    expect(book.listedAt.get(machine)).toBe(listed[0] ?? addressOf(3));
    expect(transfer.servers.get(address).isAccepted).toBe(isAccepted);
  },
);

test("surveys back off to 4 s, and turn to the accepting servers once the entry points are down", () => {
  const { state, transfer, take, setTime } = uploadTo(["entry accepted", "accepted", "open"], {
    confirm: "all",
    surveys: { completedCount: 0 },
  });
  const lookups = [];
  for (let at = 0; at <= 11_000; at += 250) {
    setTime(at);
    surveyWhenDue(state, transfer.cluster);
    for (const { op, name } of take()) {
      lookups.push([at, name]);
      handleSurveyResponse(state, state.waiting.get(op), { kind: "resolved", addresses: [] });
    }
  }
  const later = [1_000, 3_000, 7_000, 11_000].flatMap((at) => ["c", addressOf(2)].map((name) => [at, name]));
  expect(lookups).toEqual([[0, "c"], ...later]);
});
