/** Tests how a conditional change proceeds after each response of the voters. */
import { expect, test } from "vitest";
import {
  advanceChange,
  changeOf,
  handleOfferResponse,
  handleOutcomeResponse,
  handleReserved,
  recordCount,
} from "../../../../../../kernel/client/upload/conditional/attempt.ts";
import { addressOf, BASE, IMAGE, machineOf, RIVAL, START, uploadTo, WALL } from "../transfer-fixture.ts";

const RESERVED = { isReserved: true, published: { first: WALL, last: WALL } };
const MADE = { outcome: { kind: "made", replacedBy: null } };
const NO_MAJORITY = { kind: "no_majority", epoch: 1, size: 3, missing: [] };
const FORCED = { job: { withoutMajority: "conditional" } };
const head = (image, ms) => ({ image, timestamp: WALL + ms, isOwn: false, address: null });
const OWN = { ...head(IMAGE, 0), isOwn: true };
const read = (verdict, newest, more) => ({
  kind: "read",
  verdict,
  newest,
  arriving: null,
  reserved: 0,
  ...more,
});

function respond(change, outcome): void {
  change.condition.inFlight = { kind: "query", conn: 1 };
  handleOutcomeResponse(change, addressOf(1), { type: "Outcome", outcome });
}

test.each([
  ["made", read("made", OWN), {}],
  ["made query 1000", read("made", OWN), { confirm: 1 }],
  ["made query 250", read("made", head(IMAGE, 0)), {}],
  ["made query 250", read("made", { ...OWN, timestamp: WALL - 2 }), {}],
  ["made query 250", read("made", OWN), { condition: { overtaken: new Set(["n2"]) } }],
  ["made replaced", read("made", head(RIVAL, 8)), { confirm: 1 }],
  ["made", read("made", head(RIVAL, 0)), { condition: RESERVED }],
  ["made", read("lost", OWN), { condition: MADE }],
  ["", read("made", head(BASE, 1)), { condition: RESERVED }],
  ["unknown rejected", read("unknown", OWN), {}],
  ["not_made rejected", read("lost", null), {}],
  ["superseded rejected", read("lost", head(BASE, -8), { arriving: head(RIVAL, 8) }), {}],
  ["offer", read("lost", head(IMAGE, -8)), {}],
  ["superseded rejected", read("lost", head(IMAGE, -8)), { job: { isExclusive: true } }],
  ["sign", read("lost", head(BASE, 0)), {}],
  ["sign", read("lost", head(BASE, 50)), { job: { startedAt: WALL, newest: WALL } }],
  ["superseded rejected", read("lost", head(BASE, 51)), { job: { startedAt: WALL, newest: WALL } }],
  ["query 100", read("lost", head(BASE, -8), { isHeld: true }), {}],
  ["offer", read("lost", null, { isHeld: true, arriving: head(BASE, -8) }), {}],
  ["sign", read("lost", head(BASE, 300_000), { reserved: WALL + 600_000 }), {}],
  ["not_made rejected", read("lost", head(BASE, 300_001)), {}],
  ["sign", read("open", { ...OWN, timestamp: WALL + 300_001 }), {}],
  ["query 1000", read("lost", head(BASE, 0), { reserved: WALL + 600_001 }), {}],
  ["query 1000", read("lost", head(BASE, 0)), { transfer: { conns: new Map([[2, "asked"]]) } }],
  ["query 350", read("open", OWN), { at: 2_000 }],
  ["query 1000", read("open", head(RIVAL, 8)), { at: 60_000 }],
  ["query 0", read("open", null), { condition: { hasNews: true } }],
  ["offer", read("open", head(BASE, -8)), {}],
  ["sign", read("blocked", OWN), {}],
  ["query 250", read("blocked", OWN, { arriving: OWN }), {}],
  ["query 250", read("blocked", OWN, { isHeld: true }), {}],
  ["query 100", { kind: "busy" }, FORCED],
  ["query 1000 voters", NO_MAJORITY, {}],
  ["made query 1000", NO_MAJORITY, { condition: MADE }],
  ["query 0", NO_MAJORITY, { ...FORCED, deadlineMs: 6_000 }],
  ["unguarded", NO_MAJORITY, { ...FORCED, deadlineMs: 5_999 }],
  ["unguarded", NO_MAJORITY, { ...FORCED, condition: { failedAt: new Map().set("n2", 1).set("n3", 1) } }],
])("the outcome, next step and reports are '%s' after a query (%#)", (expected, response, options) => {
  const change = uploadTo(["open"], { ...options, condition: { next: null, ...options.condition } });
  respond(change, response);
  const { outcome, next, nextAt } = change.condition;
  const step = { query: `query ${nextAt - change.state.now.mono}`, offer: "offer" }[next];
  const words = [outcome?.kind, outcome?.replacedBy && "replaced", step, change.takeTypes()];
  expect(words.filter(Boolean).join(" ")).toBe(expected);
});

test("a missing majority is reported once, doubles the wait, and turns to unreachable voters", () => {
  const change = uploadTo(["open", "refused", "up", "up", "up"], { condition: {} });
  const missing = [{ cause: "unreachable", address: addressOf(8) }, { address: addressOf(9) }];
  for (const waitMs of [6_000, 12_000, 12_000]) {
    respond(change, { ...NO_MAJORITY, missing });
    expect(change.condition).toMatchObject({ waitMs, preferred: [addressOf(8)] });
  }
  expect(change.take().map(({ address, type }) => address ?? type)).toEqual([
    ...[8, 3, 4].map(addressOf),
    "voters",
  ]);
});

test.each([
  ["unknown", { kind: "error", reason: "x" }],
  ["unknown", read("blocked", null)],
  ["not_made", read("lost", head(BASE, 0), { reserved: Infinity })],
  [undefined, NO_MAJORITY],
  [undefined, { kind: "busy" }],
  [undefined, read("open", OWN)],
  [undefined, read("blocked", OWN, { isHeld: true })],
  [undefined, read("blocked", OWN, { arriving: OWN })],
])("a stall of over 30 s, in which each gap counts for 2 s, has the outcome %s (%#)", (kind, response) => {
  const change = uploadTo(["open"], { condition: RESERVED });
  for (let round = 0; round <= 16; round++) {
    expect(change.condition.outcome).toBeNull();
    change.setTime(round * 5_000);
    respond(change, response);
    advanceChange(change);
  }
  expect(change.condition.outcome?.kind).toBe(kind);
});

test.each([
  ...["open older", "open rejected=x", "open undiscovered", "dialling"].map((first) => [
    2,
    [first, "open", "open"],
    {},
    0,
  ]),
  [2, ["open", "open"], { failedAt: new Map([[addressOf(1), START]]) }, 0],
  [null, ["open", "dialling"], { preferred: [addressOf(2)] }, 999],
  [1, ["open", "dialling"], { preferred: [addressOf(2)] }, 1_000],
  [null, ["open"], { nextAt: START + 1 }, 0],
  [1, ["open"], { nextAt: START }, 0],
  [1, ["open"], { noMajority: NO_MAJORITY }, 1_799_000],
  [null, ["open"], { noMajority: NO_MAJORITY }, 1_799_001],
  [1, ["open"], {}, 1_799_001],
])("the offer goes to server %s of %j with %j after %i ms", (conn, servers, condition, at) => {
  expect(advanceChange(uploadTo(servers, { condition, at }))).toBe(conn);
});

test.each([
  [true, {}, {}],
  ...[
    { forwarded: true },
    { machine: machineOf(1) },
    { attempt: "b" },
    { timestamp: 1 },
    { epoch: 2 },
    { size: 4 },
  ].map((each) => [false, each, {}]),
  [false, {}, { condition: { isReserved: false } }],
  [false, {}, { condition: { overtaken: new Set(["n3"]) } }],
  [false, {}, { condition: { outcome: { kind: "unknown" } } }],
  [false, {}, { job: { canary: {} } }],
  [false, {}, { transfer: { signed: { timestamp: WALL + 2 } } }],
])(
  "receipts of two of three voters decide a change (%s) if the second has %j, with %j",
  (isMade, second, options) => {
    const change = uploadTo([], {
      ...options,
      condition: { ...RESERVED, attempt: "a", ...options.condition },
    });
    const count = { attempt: "a", timestamp: WALL, epoch: 1, size: 3 };
    recordCount(change, { machine: machineOf(1), count });
    recordCount(change, { machine: machineOf(2), ...second, count: { ...count, ...second } });
    expect(change.condition.outcome?.kind === "made").toBe(isMade);
  },
);

test("only the final signature of a rollout bypasses the voters from the start", () => {
  const consultsVoters = (role) => {
    const { state, transfer } = uploadTo([], { job: { role }, condition: {} });
    return changeOf(state, transfer) !== null;
  };
  expect(["deploy", "restore", "finalise"].map(consultsVoters)).toEqual([true, true, false]);
});

test.each([
  ["of the offer in flight", 1, {}, true],
  ["from another server", 2, {}, false],
  ["of another attempt", 1, { attempt: "other" }, false],
  ["of an earlier signature", 1, { timestamp: WALL - 8 }, false],
])("the notice of a reservation %s permits other offers: %i, %j, %s", (_, conn, fields, isReserved) => {
  const change = uploadTo(["open", "open"], { condition: { inFlight: { kind: "offer", conn: 1 } } });
  handleReserved(change, conn, {
    type: "Reserved",
    attempt: change.condition.attempt,
    timestamp: WALL,
    ...fields,
  });
  expect(change.condition).toMatchObject(isReserved ? RESERVED : { isReserved, published: null });
});

test.each([
  ["notice", handleReserved, [1, { type: "Reserved", attempt: "a", timestamp: WALL, cluster: "c" }]],
  [
    "response",
    handleOfferResponse,
    [1, addressOf(1), { accepted: true, reason: null, vote: { kind: "reserved", cluster: "c" } }],
  ],
])("a change remembers which cluster has reserved it from the %s", (_, handle, args) => {
  const change = uploadTo(["open"], { condition: { attempt: "a", inFlight: { kind: "offer", conn: 1 } } });
  handle(change, ...args);
  expect(change.condition.cluster).toBe("c");
});
