/** @module-tag ci */
import { decode } from "cbor-x";
import { expect, test } from "vitest";
import { encodeCbor } from "../../../../../kernel/core/wire/cbor/codec.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import { epoch as epochCodec, VOTE_RECORD, VOTER_STATE } from "../../../../../kernel/core/wire/vote-codec.ts";

const [id, machine, image, path] = ["1".repeat(32), "2".repeat(32), "3".repeat(64), "/site/a"];
const version = { timestamp: 1_800_000_000_000, image };
const grant = { version, base: version, attempt: id };
const members = [{ machine, token: id, name: "web1", hostname: "web1", address: "[fd00::1]:24783" }];
const epoch = {
  number: 2,
  id,
  members,
  previous: { id, members },
  isForced: false,
  cluster: id,
  replaces: [id],
  isManual: true,
  isReset: true,
};
const server = { machine, name: "web1", hostname: null, address: null, state: "ready" };
const ballot = { round: 7, machine };
const record = { path, reserved: 5, base: version, grants: [grant], forgotten: 1 };
const located = { ...version, address: "10.0.0.1:1", isOwn: true };
const missing = {
  kind: "no_majority",
  epoch: 2,
  size: 3,
  missing: [{ name: "web1", address: null, cause: "never_seen" }],
};
const upload = { path, image, timestamp: 5, signatures: [new Uint8Array(64)], oldImage: image };
const status = {
  machine,
  token: id,
  newerEpoch: epoch,
  epochId: id,
  activeIn: null,
  wanted: { machines: [machine], size: 3 },
  isListed: true,
  otherCluster: null,
};

const MESSAGES = [
  { kind: "notification", notification: { type: "Epoch", path, epoch, isListed: true } },
  ...[
    { kind: "status", sender: machine, machines: [machine], versions: [{ path, version }] },
    { kind: "reserve", grant, key: image, signature: new Uint8Array(64) },
    { kind: "release", version },
    { kind: "read", attempt: { id, first: 1, last: 2 } },
    { kind: "prepare", ballot, isForced: true },
    { kind: "accept", proposal: { ballot, epoch }, isForced: false },
    { kind: "copy", after: path },
  ].map((operation) => ({ kind: "request", id: 1, request: { type: "Vote", path, epoch, operation } })),
  ...[
    {
      type: "Voters",
      path,
      withPeers: true,
      keepsMode: true,
      command: {
        action: "reset",
        epochId: id,
        challenge: id,
        machines: [machine],
        signatures: [new Uint8Array(64)],
      },
    },
    { type: "Outcome", path, attempt: null, waitMs: 3_000 },
    {
      type: "ReplaceDir",
      ...upload,
      change: { attempt: id, oldTimestamp: null, waitMs: 1, isUnguarded: false },
    },
  ].map((request) => ({ kind: "request", id: 1, request })),
  ...[
    {
      type: "Voters",
      machine,
      challenge: id,
      cluster: id,
      epoch: 2,
      epochId: id,
      mode: "manual",
      isGuarded: true,
      isProvisional: true,
      voters: [server],
      peers: [server],
      refusal: { code: "pinned", machine },
    },
    {
      type: "Vote",
      ...status,
      result: {
        kind: "status",
        listedAs: [],
        member: {
          hostname: "web1",
          isFetching: false,
          voterCount: 3,
          listed: [machine],
          held: [path],
          isListComplete: true,
          isProvisional: true,
          supportsDissolution: true,
        },
      },
    },
    { type: "Vote", ...status, result: { kind: "reservation", verdict: "wait" } },
    {
      type: "Vote",
      ...status,
      result: { kind: "reading", record, counted: [version], arriving: null, isHeld: true },
    },
    { type: "Vote", ...status, result: { kind: "ballot", promised: ballot, accepted: null } },
    { type: "Vote", ...status, result: { kind: "records", records: [record] } },
    {
      type: "Outcome",
      outcome: { kind: "read", verdict: "made", newest: located, arriving: null, reserved: 1, isHeld: false },
    },
    { type: "ReplaceDir", accepted: false, reason: "no_majority", hosts: new Map(), vote: missing },
  ].map((response) => ({ kind: "response", id: 1, response })),
];

/** Returns the names of all fields in a decoded CBOR value. */
function fieldNamesOf(value) {
  if (Array.isArray(value)) return value.flatMap(fieldNamesOf);
  if (value === null || typeof value !== "object" || value instanceof Uint8Array) return [];
  return Object.entries(value).flatMap(([name, inner]) => [name, ...fieldNamesOf(inner)]);
}

test.each(MESSAGES)("message %# survives encoding and decoding", (message) => {
  expect(decodeFrame(encodeFrame(message))).toEqual({ ok: true, message });
});

test("a frame with any one byte changed is refused, or decodes to a message that can be encoded", () => {
  let refused = 0;
  for (const bytes of MESSAGES.map(encodeFrame))
    for (let at = 0; at < bytes.length; at++) {
      const decoded = decodeFrame(bytes.with(at, (bytes[at] * 31 + at) & 255));
      if (decoded.ok) expect(decodeFrame(encodeFrame(decoded.message)).ok).toBe(true);
      else refused += 1;
    }
  expect(refused).toBeGreaterThan(1_000);
});

test("the field names of messages and files are the released ones, although they derive from property names", () => {
  const state = {
    token: id,
    epoch,
    activeIn: id,
    needsImages: false,
    wasSelfListed: false,
    promised: ballot,
    accepted: null,
  };
  const encoded = [
    ...MESSAGES.map(encodeFrame),
    encodeCbor(VOTE_RECORD.encode(record)),
    encodeCbor(VOTER_STATE.encode(state)),
  ];
  expect(
    [...new Set(encoded.flatMap((bytes) => fieldNamesOf(decode(bytes))))]
      .toSorted((a, b) => (a < b ? -1 : 1))
      .join(" "),
  ).toBe(
    "accepted action active_in address after arriving attempt ballot base cause challenge change cluster code " +
      "command counted epoch epoch_id first forgotten grant grants held hostname hosts id identities image " +
      "is_fetching is_forced is_guarded is_held is_list_complete is_listed is_manual is_own is_provisional is_reset is_unguarded keeps_mode key kind last listed " +
      "listed_as machine machines member members missing mode name needs_images newer_epoch newest number old_image old_timestamp " +
      "operation other_cluster path peers previous promised proposal record records refusal reject_reason replaces " +
      "reserved result round sender signature signatures size state supports_dissolution timestamp token verdict version versions vote " +
      "voter_count voters wait_ms wanted was_self_listed with_peers",
  );
});

test("stores a dissolved list as the unused list of two that older releases know", () => {
  const dissolved = { ...epoch, members: [], isManual: false };
  const stored = decode(encodeCbor(epochCodec.encode(dissolved)));
  expect(stored).toMatchObject({ cluster: null, members: [{ machine: null }, { machine: null }] });
  expect(epochCodec.decode(epochCodec.encode(dissolved))).toEqual(dissolved);
});
