/** Tests which servers get an offer, and what their responses, receipts, aborts and requests cause. */
import { expect, test } from "vitest";
import { reportLaggingRejections } from "../../../../../../kernel/client/upload/offers/lagging-servers.ts";
import {
  announceTransfer,
  connectTransfer,
  handleUploadConnectionClosed,
  handleUploadNotification,
  handleUploadResponse,
} from "../../../../../../kernel/client/upload/offers/offer-upload.ts";
import { pushIndex } from "../../../../../../kernel/client/upload/offers/push-index.ts";
import { directOfferTargets } from "../../../../../../kernel/client/upload/offers/reoffer-after-abort.ts";
import {
  assignShares,
  connectionLimitFor,
} from "../../../../../../kernel/client/upload/offers/share-assignment.ts";
import { hasPermanentRejection } from "../../../../../../kernel/client/upload/progress/poll-confirmation.ts";
import { serveUploaderRequest } from "../../../../../../kernel/client/upload/source/serve-requests.ts";
import { step } from "../../../../../../kernel/client/upload/uploader.ts";
import {
  addressOf,
  BASE,
  IMAGE,
  machineOf,
  PATH,
  RIVAL,
  START,
  times,
  uploadTo,
} from "../transfer-fixture.ts";

const [BUSY, MISMATCH] = ["already_uploading_different_version", "replace_doesnt_match_index"];
const [RESERVED, SINGLE] = [
  { isReserved: true, next: null },
  { connections: 1, at: 2_000 },
];
const RECEIPT = { type: "ReceivedImage", path: PATH, image: IMAGE, machine: machineOf(2), forwarded: true };
const ABORT = { ...RECEIPT, type: "AbortedImage", reason: "x" };

test.each([
  [3, times(5, "entry"), {}],
  [1, ["dialling", "open", "open rejected=x", "up", "up"], { at: 1_000 }],
  [0, [...times(4, "open"), "up"], {}],
  [0, ["rejected=x", "refused"], {}],
  [0, ["dialling", "up"], { connections: 1, at: 999 }],
  [1, ["dialling", "up"], { connections: 1, at: 1_000 }],
  [0, ["open", "up"], SINGLE],
  [1, ["entry refused"], { job: { peers: ["n2:1"] } }],
  [0, ["entry open"], { job: { peers: ["n2:1"] } }],
])("contacts %i more servers with %j and %j", (count, servers, options) => {
  const { state, transfer, take } = uploadTo(servers, options);
  connectTransfer(state, transfer);
  expect(take()).toHaveLength(count);
});

test.each([
  ["closed", 0],
  ["asked", 1],
])("after a new connection without requests has been %s, dials %i times at once", (why, count) => {
  const { state } = uploadTo(["entry open"], {});
  const effects = step(state, { kind: "conn_closed", conn: 1, why }, state.now);
  expect(effects.filter(({ kind }) => kind === "dial")).toHaveLength(count);
});

test.each([
  [[null, null, null], times(4, "open"), {}],
  [times(10, null), ["accepted done", ...times(12, "open up problem")], {}],
  [[BASE], ["open", "open"], { condition: {} }],
  [[null, BASE], ["open", "open older"], { condition: RESERVED }],
  [[], ["open"], { condition: { ...RESERVED, overtaken: new Set([addressOf(1)]) } }],
  [[BASE], ["open"], { condition: { unguarded: "no_majority" } }],
  [[null], ["open"], { condition: { unguarded: "no_majority" }, job: { withoutMajority: "unconditional" } }],
  [[BASE], ["open"], { condition: { unguarded: "older_server" }, job: { withoutMajority: "unconditional" } }],
  [[], ["open older"], { transfer: { signed: { canary: {} } } }],
])(
  "limits the offers, and omits their condition only where that is safe (%#)",
  (conditions, servers, options) => {
    const { state, transfer, take } = uploadTo(servers, options);
    announceTransfer(state, transfer);
    expect(take().flatMap(({ type, oldImage }) => (type === "ReplaceDir" ? [oldImage] : []))).toEqual(
      conditions,
    );
  },
);

test.each([
  [BUSY, { job: { signedAt: 1 } }, [false], true],
  [BUSY, { job: { signedAt: 1 }, transfer: { supersededAt: START } }, [false], false],
  [BUSY, { job: { signedAt: 1 }, condition: { unguarded: "older_server" } }, [true], false],
  [BUSY, {}, [true], false],
  ["no_config", {}, [false], false],
  [MISMATCH, {}, [true], false],
  [MISMATCH, { job: { known: IMAGE } }, [], false],
  ["already_exists", { job: { known: IMAGE } }, [true], false],
])("%s with %j is reported as fatal: %j, and retried after 5 s: %s", (reason, options, fatal, isRetried) => {
  const { state, transfer, take, takeTypes, setTime } = uploadTo(["offered"], options);
  handleUploadResponse(state, transfer, 1, addressOf(1), { type: "ReplaceDir", reason, hosts: [] });
  expect(take().map((each) => each.fatal)).toEqual(fatal);
  reportLaggingRejections(state, transfer);
  expect(take()).toHaveLength(1 - fatal.length);
  for (const ms of [4_999, 5_000]) {
    setTime(ms);
    announceTransfer(state, transfer);
    expect(takeTypes().includes("ReplaceDir")).toBe(isRetried && ms === 5_000);
  }
});

test.each([
  ["aborted", true, "up", [ABORT, ABORT]],
  ["", true, "done rejected=x", [ABORT]],
  ["aborted", true, "done rejected=y", [ABORT]],
  ["aborted", true, "done rejected=x", [{ ...ABORT, hooks: {} }]],
  ["aborted received safe", false, "rejected=y", [ABORT, RECEIPT, RECEIPT]],
  ["received safe", true, "rejected=signature_mismatch", [RECEIPT]],
  ["received safe", true, "rejected=superseded_by_newer", [RECEIPT]],
  ["received safe", true, "rejected=x", [{ ...RECEIPT, machine: machineOf(3) }]],
  ["delayed received safe", false, "up", times(2, { ...RECEIPT, isDelayed: true })],
  ["", false, "up", [{ ...RECEIPT, path: "/site/b" }]],
])(
  "forwarded notifications report '%s', leave a failure (%s) at '%s', and spare their sender",
  (reports, hasFailed, peer, messages) => {
    const { state, transfer, takeTypes } = uploadTo(["offered", peer]);
    for (const message of messages) handleUploadNotification(state, 1, { ...message, hostname: "n2" });
    expect([takeTypes(), hasPermanentRejection(transfer)]).toEqual([reports, hasFailed]);
    expect(transfer.servers.get(addressOf(1))).toMatchObject({
      rejection: null,
      isDone: false,
      machine: null,
    });
  },
);

test.each([
  [true, "up problem", {}],
  ...[
    "relayed",
    "misrouted",
    "undiscovered",
    "forwarded",
    "aborted=x",
    "accepted",
    "rejected=x",
    "download=fetching",
  ].map((each) => [false, `up problem ${each}`, { at: 5_000 }]),
  [false, "down problem", {}],
  [false, "up problem", { transfer: { receipts: new Map() } }],
  [true, "up", SINGLE],
  [false, "up", { at: 2_000 }],
  [true, "up", { at: 2_000, transfer: { disconnectedSince: START } }],
  [false, "up", { ...SINGLE, at: 1_999 }],
  [false, "up", { ...SINGLE, transfer: { supersededAt: START } }],
  [false, "up older", SINGLE],
  [false, "up download=fetching", { ...SINGLE, at: 4_999 }],
  ...["fetching", "no_source", "check"].map((each) => [
    each !== "check",
    `up download=${each}`,
    { ...SINGLE, at: 5_000 },
  ]),
])("a direct offer is due (%s) to a server that is '%s' with %j", (isDue, server, options) => {
  const { state, transfer } = uploadTo(["done", server], {
    ...options,
    transfer: { disconnectedSince: null, ...options.transfer },
  });
  expect(directOfferTargets(state, transfer)).toEqual(isDue ? [addressOf(2)] : []);
});

test.each([
  [12, 13, "open", 65, 3],
  [5, 5, "open", 65, 3],
  [3, 2, "open", 65, 3],
  [3, 5, "open", 64, 3],
  [3, 5, "open older", 65, 3],
  [1, 5, "open", 65, 1],
])(
  "allows %i connections to %i entry points (%s) for %i blocks",
  (limit, count, words, blockCount, connections) => {
    const { state, transfer } = uploadTo(times(count, `entry ${words}`), { connections });
    transfer.source.index.blockCount = blockCount;
    expect(connectionLimitFor(state, transfer)).toBe(limit);
  },
);

test("reserves a share for each pending connection, and announces only shares that change", () => {
  const { state, transfer, take } = uploadTo(["accepted", "accepted older", "dialling", "dialling"], {
    connections: 5,
  });
  const shares = () => {
    assignShares(state, transfer);
    return take().map(({ to, part }) => `${to}: ${part.part}/${part.parts}`);
  };
  expect([shares(), shares()]).toEqual([["1: 0/3"], []]);
  state.links.conns.get(3).open = true;
  transfer.conns.set(3, "asked");
  expect(shares()).toEqual(["3: 1/3"]);
  handleUploadConnectionClosed(state, 4);
  expect(shares()).toEqual(["1: 0/2", "3: 1/2"]);
});

test.each([
  ["open", 12_288, true],
  ["open", 12_289, false],
  ["open older", 1, false],
])("pushes to '%s' an index of %i bytes: %s", (server, bytes, isPushed) => {
  const { state, transfer } = uploadTo([server]);
  transfer.source.text = new Uint8Array(bytes);
  pushIndex(state, transfer, 1);
  expect([state.effects.length, transfer.sentBytes]).toEqual(isPushed ? [1, bytes] : [0, 0]);
});

const INDEX = { type: "GetIndex", image: IMAGE, hint: null };
const blockAt = (path) => ({ type: "GetBlock", hash: RIVAL, hint: { path, file: "/a", offset: 0 } });
test.each([
  [true, "accepted stranded done", INDEX],
  [true, "accepted stranded", blockAt(PATH)],
  [false, "accepted stranded", { ...INDEX, image: RIVAL }],
  [false, "accepted stranded", blockAt("/site/b")],
  [false, "accepted", INDEX],
  [false, "open stranded", INDEX],
])(
  "forwards only a stranded recipient's requests for its own upload: %s %s %j",
  (isForwarded, server, request) => {
    const { state, take } = uploadTo([server, "open", "dialling done", "open done"]);
    serveUploaderRequest(state, { conn: 1, id: 7 }, request);
    handleUploadConnectionClosed(state, 4);
    expect(take()).toMatchObject([
      ...(isForwarded ? [{ type: request.type, to: 4 }] : []),
      { type: "Error", to: 1 },
    ]);
  },
);
