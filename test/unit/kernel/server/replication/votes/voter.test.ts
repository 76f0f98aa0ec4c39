/** Tests a voter through its requests: whom it obeys, and that it responds only after its state is durable. */
import { expect, test } from "vitest";
import type { ConnId } from "../../../../../../kernel/core/model/ids.ts";
import type { Epoch, VoterState } from "../../../../../../kernel/core/model/votes.ts";
import type { Request } from "../../../../../../kernel/core/wire/messages/message-types.ts";
import {
  addressOf,
  createRig,
  imageOf,
  machineOf,
  pathOf,
  sentFrames,
  START_WALL_MS,
} from "../../../node-rig.ts";

type Operation = Extract<Request, { type: "Vote" }>["operation"];

const [PEER, UNLISTED] = [2, 4];
const TOKEN = "a".repeat(32);
const EPOCH: Epoch = {
  number: 1,
  id: "1".repeat(32),
  members: [0, 1, 2].map((at) => ({
    machine: machineOf(at),
    token: TOKEN,
    name: `n${at}`,
    address: addressOf(at),
    hostname: null,
  })),
  previous: null,
  isForced: false,
  cluster: "c".repeat(32),
  replaces: [],
  isManual: false,
};
const NEXT: Epoch = {
  ...EPOCH,
  number: 2,
  id: "2".repeat(32),
  previous: { id: EPOCH.id, members: EPOCH.members },
};
const READ: Operation = { kind: "read", attempt: null };
const NONE = { result: { kind: "none" } };
const GRANTED = { result: { kind: "reservation", verdict: "granted" } };

const ballotOf = (round: number) => ({ round, machine: machineOf(1) });
const prepare = (round: number, isForced = false): Operation => ({
  kind: "prepare",
  ballot: ballotOf(round),
  isForced,
});
const accept = (round: number): Operation => ({
  kind: "accept",
  proposal: { ballot: ballotOf(round), epoch: NEXT },
  isForced: false,
});

function reserve({ key = "11".repeat(32), timestamp = START_WALL_MS } = {}): Operation {
  const base = { timestamp: 1, image: imageOf(1) };
  const grant = { version: { timestamp, image: imageOf(2) }, base, attempt: null };
  return { kind: "reserve", grant, key, signature: new Uint8Array(64) };
}

function startVoter(stored: Partial<VoterState> = {}) {
  const rig = createRig();
  rig.start([], { voting: ["site"] });
  const state = {
    token: TOKEN,
    epoch: EPOCH,
    activeIn: EPOCH.id,
    needsImages: false,
    wasSelfListed: false,
    promised: null,
    accepted: null,
    ...stored,
  };
  rig.done("load_votes", { kind: "votes", state, records: [] });
  for (const [conn, host] of [
    [PEER, 1],
    [UNLISTED, 9],
  ] as const)
    rig.feed({
      kind: "conn_open",
      conn: conn as ConnId,
      address: addressOf(host),
      side: "accepted",
      offer: "votes",
    });
  let requests = 0;
  const voter = {
    rig,
    writes: () => rig.pending.flatMap(({ request }) => (request.kind === "save_votes" ? [request] : [])),
    responses: () => sentFrames(rig.all).flatMap((each) => (each.kind === "response" ? [each.response] : [])),
    send(operation: Operation, { conn = PEER, epoch = EPOCH, isSigned = true } = {}): void {
      rig.request(conn, (requests += 1), { type: "Vote", path: pathOf("a"), epoch, operation });
      for (const op of rig.verifies.splice(0)) rig.feed({ kind: "verified", op, holds: [isSigned] });
    },
    /** Completes all writes, and returns the latest response. */
    flush() {
      while (voter.writes().length > 0) rig.done("save_votes");
      expect(voter.responses()).toHaveLength(requests);
      return voter.responses().at(-1);
    },
  };
  return voter;
}

const CHANGES = [
  ["grant", reserve(), { records: [{ path: pathOf("a") }] }],
  ["promise", prepare(1), { state: { promised: ballotOf(1) } }],
  ["accepted proposal", accept(1), { state: { accepted: { epoch: NEXT } } }],
] as const;

test.each(CHANGES)("a voter sends no response until its %s is durable", (_, operation, write) => {
  const voter = startVoter();
  voter.send(operation);
  voter.send(READ);
  expect(voter.writes()).toMatchObject([write]);
  expect(voter.responses()).toEqual([]);
  expect(voter.flush()).toMatchObject({ result: { kind: "reading" } });
});

test.each(CHANGES)(
  "a voter that fails to write its %s writes it again before the next response",
  (_, operation, write) => {
    const voter = startVoter();
    voter.send(operation);
    voter.rig.disk("save_votes", { ok: false, code: "io", detail: "" });
    voter.send(READ);
    expect(voter.responses()).toMatchObject([{ type: "Error", text: "io" }]);
    expect(voter.writes()).toMatchObject([write]);
  },
);

test("a change that arrives during a write waits for the next write", () => {
  const voter = startVoter();
  voter.send(reserve());
  voter.send(prepare(1));
  expect(voter.writes()).toHaveLength(1);
  voter.rig.done("save_votes");
  expect(voter.responses()).toMatchObject([GRANTED]);
  expect(voter.flush()).toMatchObject({ result: { promised: ballotOf(1) } });
});

test.each([
  ["an unknown key", reserve({ key: "22".repeat(32) }), true, "signature_mismatch"],
  ["an invalid signature", reserve(), false, "signature_mismatch"],
  ["a timestamp far in the future", reserve({ timestamp: 2 * START_WALL_MS }), true, "timestamp_in_future"],
])("a voter rejects a reservation with %s", (_, operation, isSigned, text) => {
  const voter = startVoter();
  voter.send(operation, { isSigned });
  expect(voter.flush()).toMatchObject({ type: "Error", text });
});

test.each([
  ["it has not copied the records yet", { activeIn: null }],
  ["its token has no seat", { token: "d".repeat(32) }],
  ["the request is for an earlier epoch", { epoch: NEXT, activeIn: NEXT.id }],
])("a server abstains if %s", (_, stored) => {
  for (const operation of [reserve(), READ, prepare(1), accept(1)]) {
    const voter = startVoter(stored);
    voter.send(operation);
    expect(voter.flush(), operation.kind).toMatchObject(NONE);
  }
});

test("a voter takes neither ballots nor epochs from an unlisted host", () => {
  const voter = startVoter();
  for (const operation of [prepare(1), prepare(1, true), accept(1)]) {
    voter.send(operation, { conn: UNLISTED });
    expect(voter.flush()).toMatchObject(NONE);
  }
  voter.send(READ, { conn: UNLISTED, epoch: NEXT });
  expect(voter.flush()).toMatchObject({ epochId: EPOCH.id });
  voter.send(READ, { epoch: NEXT });
  expect(voter.flush()).toMatchObject({ epochId: NEXT.id });
});

test("a voter rejects a ballot below its promise, and reports its accepted proposal to later ballots", () => {
  const voter = startVoter({ promised: ballotOf(2) });
  voter.send(accept(1));
  expect(voter.flush()).toMatchObject({ result: { promised: ballotOf(2), accepted: null } });
  voter.send(accept(2));
  voter.send(prepare(3));
  expect(voter.flush()).toMatchObject({
    result: { promised: ballotOf(3), accepted: { ballot: ballotOf(2) } },
  });
});
