/** Runs server 0 among scripted peers, which by default are healthy voters that agree to everything. */
import { DEFAULT_SETTINGS } from "../../../../../../kernel/boundary/config.ts";
import { FEATURES } from "../../../../../../kernel/core/features/feature.ts";
import { formatFeaturesHeader } from "../../../../../../kernel/core/features/handshake-header.ts";
import { encodePacket } from "../../../../../../kernel/core/wire/packets/packet-codec.ts";
import { problemRows } from "../../../../../../kernel/server/monitoring/status/status.ts";
import { summarisePoll } from "../../../../../../kernel/server/replication/votes/poll-summary.ts";
import {
  addressOf,
  createRig,
  EMPTY_GOSSIP,
  foundImage,
  imageOf,
  machineOf,
  pathOf,
  sentFrames,
  stateOf,
} from "../../../node-rig.ts";

export const PATH = pathOf("a");
export const [CLIENT, PEER] = [1_000, 2_000];
export const idOf = (digit) => String(digit).repeat(32);
export const range = (length, from = 0) => Array.from({ length }, (_, at) => from + at);
export const versionAt = (timestamp, image = timestamp) => ({ timestamp, image: imageOf(image) });
export const grantOf = (timestamp, base, attempt = idOf("a")) => ({
  version: versionAt(timestamp),
  base: versionAt(base),
  attempt,
});
export const recordOf = (more = {}) => ({
  path: PATH,
  reserved: 0,
  base: null,
  grants: [],
  forgotten: 0,
  ...more,
});
export const readingOf = (record = {}, more = {}) => ({
  kind: "reading",
  record: recordOf(record),
  counted: [],
  arriving: null,
  isHeld: false,
  ...more,
});
export const holding = (timestamp, more = {}) => [
  foundImage(PATH, stateOf(imageOf(timestamp), timestamp), more),
];
export const removed = (timestamp) => [foundImage(PATH, null, { floor: versionAt(timestamp) })];
export const seatOf = (at) => ({
  machine: machineOf(at),
  token: machineOf(100 + at),
  name: `n${at}`,
  address: addressOf(at),
  hostname: null,
});
export const epochOf = (seats = [0, 1, 2], more = {}) => ({
  number: 1,
  id: idOf(1),
  members: seats.map((each) => (typeof each === "number" ? seatOf(each) : each)),
  previous: null,
  isForced: false,
  cluster: idOf("c"),
  replaces: [],
  isManual: false,
  ...more,
});
export const successorOf = (before, seats, more = {}) =>
  epochOf(seats, { number: 2, id: idOf(2), previous: { id: idOf(1), members: before.map(seatOf) }, ...more });
export const namesOf = (servers) => servers.map(({ name }) => name).join(" ");
const hostNumberOf = (address) => Number(/(\d+):/.exec(address)[1]);

/** `member` overrides fields of the response to a poll. It is null for a release without the `membership` feature. */
function responseOf(at, { epoch, operation }, { member = {}, ...more } = {}) {
  const { machine, token, name: hostname } = seatOf(at);
  const status = {
    hostname,
    isFetching: false,
    voterCount: 5,
    listed: range(12).map(machineOf),
    held: [],
    isListComplete: true,
    isProvisional: false,
  };
  const results = {
    status: { kind: "status", listedAs: [], member: member && { ...status, ...member } },
    reserve: { kind: "reservation", verdict: "granted" },
    release: { kind: "none" },
    read: readingOf(),
    prepare: { kind: "ballot", promised: operation.ballot, accepted: null },
    accept: { kind: "ballot", promised: operation.proposal?.ballot, accepted: operation.proposal },
    copy: { kind: "records", records: [] },
  };
  const activeIn = epoch?.members.some((each) => each.machine === machine) ? epoch.id : null;
  return {
    machine,
    token,
    newerEpoch: null,
    epochId: epoch?.id ?? null,
    activeIn,
    otherCluster: null,
    wanted: null,
    isListed: true,
    result: results[operation.kind],
    ...more,
  };
}

/** Returns a server that has just loaded its votes. */
export function loadVoter({
  peers = 2,
  epoch = epochOf(),
  stored = {},
  records = [],
  found = [],
  settings = {},
} = {}) {
  const rig = createRig({
    peers,
    server: { ...DEFAULT_SETTINGS, everywhere: { ...DEFAULT_SETTINGS.everywhere, ...settings } },
  });
  rig.start(found, { voting: ["site"] });
  const state = {
    token: seatOf(0).token,
    epoch,
    activeIn: epoch?.id ?? null,
    needsImages: false,
    wasSelfListed: false,
    promised: null,
    accepted: null,
    ...stored,
  };
  rig.done("load_votes", { kind: "votes", state, records });
  const { node } = rig;
  return {
    rig,
    node,
    directory: node.votes.directories.get("site"),
    /** Moves the clock for direct calls, without running any timer. */
    setTime: (mono) => {
      node.now = { ...node.now, mono };
    },
    gossip: (from, features = FEATURES) => {
      for (const at of from) {
        const bytes = encodePacket({
          machine: machineOf(at),
          yourConfig: node.directories.digest,
          message: EMPTY_GOSSIP,
          features,
        });
        rig.feed({ kind: "datagram", from: addressOf(at), bytes });
      }
    },
    problem: (subject) => problemRows(node).find(({ about }) => about === subject)?.what ?? null,
  };
}

/** Summarises a poll of all peers. A server's reply is the kind of a `RoundReply`, or the fields in which its response differs. */
export function pollOf({ replies = {}, all = {}, at = 0, summary = {}, versions = [], ...options } = {}) {
  const voter = loadVoter(options);
  const { node, directory } = voter;
  const request = { path: "/site", epoch: directory.stored.epoch, operation: { kind: "status", versions } };
  const round = { id: 1, request, startedAt: 0, replies: new Map() };
  for (const server of range((options.peers ?? 2) + 1)) {
    const reply = replies[server] ?? all;
    const target = server === 0 ? null : addressOf(server);
    const response = typeof reply === "string" ? null : responseOf(server, request, reply);
    round.replies.set(
      target,
      response === null
        ? { kind: reply }
        : { kind: response.otherCluster ? "foreign" : "response", response },
    );
    if (response !== null && target !== null) directory.machines.set(target, response.machine);
  }
  voter.setTime(at);
  return { ...voter, round, poll: { ...summarisePoll(node, directory, round), ...summary } };
}

/** Runs whole exchanges. `reply` returns the fields in which a peer's response differs, an error code, or "pending". */
export function startCluster({ reply = () => ({}), dials = {}, ...options } = {}) {
  const voter = loadVoter(options);
  const { rig } = voter;
  const offer = formatFeaturesHeader(FEATURES);
  const hosts = new Map();
  let [seen, requests] = [0, 0];
  function handleFrame(conn, frame) {
    if (frame.kind === "response") cluster.responses.push(frame.response);
    if (frame.request?.type !== "Vote") return;
    const [to, { operation }] = [hosts.get(conn), frame.request];
    cluster.sent.push({ to, at: rig.now().mono, ...operation });
    const fields = cluster.reply(to, operation) || {};
    if (fields !== "pending")
      rig.respond(
        conn,
        frame.id,
        typeof fields === "string"
          ? { type: "Error", text: fields }
          : { type: "Vote", ...responseOf(to, frame.request, fields) },
      );
  }
  const cluster = {
    ...voter,
    reply,
    sent: [],
    responses: [],
    isSigned: true,
    settle: () => {
      while (seen < rig.all.length) {
        const effect = rig.all[seen++];
        const { kind, conn, address, op } = effect;
        if (kind === "dial") {
          hosts.set(conn, hostNumberOf(address));
          const how = dials[hosts.get(conn)];
          if (how === "failed") rig.feed({ kind: "conn_closed", conn, why: "closed" });
          else if (how !== "dialling")
            rig.feed({
              kind: "conn_open",
              conn,
              address,
              side: "dialled",
              offer: how === "unsupported" ? undefined : offer,
            });
        }
        if (kind === "verify")
          rig.feed({ kind: "verified", op, holds: effect.checks.map(() => cluster.isSigned) });
        if (effect.request?.kind === "save_votes") rig.done("save_votes");
        for (const frame of sentFrames([effect])) handleFrame(conn, frame);
      }
    },
    wait: (ms, stepMs = ms) => {
      for (let waited = 0; waited < ms; waited += stepMs) {
        rig.wait(stepMs);
        cluster.settle();
      }
    },
    /** Sends a request, and returns the response if it arrives within `waitMs`. */
    request: (message, { conn = CLIENT, waitMs = 0 } = {}) => {
      cluster.responses.length = 0;
      rig.request(conn, ++requests, message);
      cluster.settle();
      for (let waited = 0; waited < waitMs && cluster.responses.length === 0; waited += 50) cluster.wait(50);
      return cluster.responses[0];
    },
    sentOf: (kind, to) => cluster.sent.filter((each) => each.kind === kind && each.to === (to ?? each.to)),
    logged: () => rig.all.filter(({ mark }) => mark?.startsWith("voter")).map(({ mark }) => mark),
  };
  rig.feed({ kind: "conn_open", conn: CLIENT, address: addressOf(99), side: "accepted", offer });
  rig.feed({ kind: "conn_open", conn: PEER, address: addressOf(1), side: "accepted", offer });
  cluster.settle();
  return cluster;
}
