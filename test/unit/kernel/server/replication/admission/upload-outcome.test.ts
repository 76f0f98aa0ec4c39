/** Tests what the operator and anti-entropy learn from a decision on an upload. */
import { problemSaying } from "../../../../../support/problems.ts";
import { expect, test } from "vitest";
import { clearUnsignedOfferProblem } from "../../../../../../kernel/server/monitoring/problems/image-problems.ts";
import {
  permanentRejection,
  rejectUpload,
  respondToUpload,
  temporaryRejection,
} from "../../../../../../kernel/server/replication/admission/upload-outcome.ts";
import { setProblem } from "../../../../../../kernel/server/state/monitoring/problems.ts";
import { isInRetryBackoff } from "../../../../../../kernel/server/state/replication/retry-backoff.ts";
import { addressOf } from "../../../node-rig.ts";
import { A, B, CLIENT, PATH, serverAfter, versionOf } from "../replication-rig.ts";

const PEER = { kind: "peer", address: addressOf(1), listing: "key" };
const USER = { kind: "client", conn: CLIENT, request: 1 };
const uploadOf = (sender, image = B) => ({
  sender,
  path: PATH,
  mode: "replace",
  version: versionOf(image, 2),
});
const [UNSIGNED, READ_ONLY] = [permanentRejection("signature_mismatch"), temporaryRejection("read_only")];
const START = "has a A@0; start; keys 1; upload a B@2 verify=false";

test.each([
  [uploadOf(PEER), UNSIGNED, ["upload-keys of site"], true],
  [uploadOf(PEER, A), UNSIGNED, [], true],
  [uploadOf(USER), UNSIGNED, [], false],
  [uploadOf(PEER), READ_ONLY, [`download ${PATH}`], false],
  [uploadOf(PEER, A), READ_ONLY, [], false],
  [uploadOf(USER), READ_ONLY, [], false],
  [uploadOf(PEER), temporaryRejection("busy"), [], false],
  [uploadOf(PEER), permanentRejection("already_exists"), [], true],
])(
  "reports a peer's rejected image, and retries only a temporary rejection (%#)",
  (upload, rejection, subjects, isFinal) => {
    const { node } = serverAfter(START);
    node.antiEntropy.inFlight.set("key", { undecided: 1, exact: true });
    rejectUpload(node, upload, rejection);
    expect([...node.problems.list.keys()]).toEqual(subjects);
    expect(node.antiEntropy.reconciled.has("key")).toBe(isFinal);
  },
);

test.each([
  [B, 0, "read_only", 1_000],
  [B, 7_000, "read_only", 7_000],
  [B, 7_000, "not_permitted", 1_000],
  [B, 130_000, "read_only", 120_000],
  [A, 0, "read_only", 120_000],
])("backs off for as long as a disk error has lasted, within limits (%#)", (image, ms, code, backoffMs) => {
  const { node, at } = serverAfter(START);
  const upload = uploadOf(PEER, image);
  rejectUpload(at(500), upload, READ_ONLY);
  rejectUpload(at(500 + ms), upload, temporaryRejection(code));
  const isHeld = (later) => isInRetryBackoff(node.downloads, PATH, upload.version, node.now.mono + later);
  expect([backoffMs - 1, backoffMs].map(isHeld)).toEqual([true, false]);
});

test("suggests a retired key for an unsigned offer until its path changes, unless a key file is missing", () => {
  const { node } = serverAfter(START);
  const message = () => node.problems.list.get("upload-keys of site")?.what;
  rejectUpload(node, uploadOf(PEER), UNSIGNED);
  clearUnsignedOfferProblem(node, "/site/b");
  expect(message()).toMatch(/signed on 2023-11-14 22:13 UTC.*expiry-time="20231115Z"/);
  clearUnsignedOfferProblem(node, PATH);
  expect(message()).toBeUndefined();
  setProblem(node, "upload-keys of site", problemSaying("no key file"));
  rejectUpload(node, uploadOf(PEER), UNSIGNED);
  expect(message()).toBe("no key file");
});

test.each([
  [uploadOf(PEER), { peer: PEER.address }],
  [uploadOf(USER), { client: "10.9.9.9:40000" }],
  [
    { ...uploadOf({ ...PEER, address: null }), verified: [{ by: ["1".repeat(64)] }] },
    { key: "1".repeat(64), key_comment: "user1@laptop" },
  ],
])("logs the sender and the verified key of a rejected upload (%#)", (upload, fields) => {
  const { node, take } = serverAfter(START);
  rejectUpload(node, upload, permanentRejection("stale", "why"));
  expect(take()[0].fields).toStrictEqual({ path: PATH, image: B, reason: "stale", detail: "why", ...fields });
});

test.each([
  [{}, null, ["upload_accepted"]],
  [{}, "busy", []],
  [{ reservation: { kind: "unguarded" } }, null, ["change_unguarded", "upload_accepted"]],
  [{ sender: { ...USER, change: { isUnguarded: true } } }, null, ["change_unguarded", "upload_accepted"]],
  [{ sender: { ...USER, oldImage: B, change: { isUnguarded: true } } }, null, ["upload_accepted"]],
])("logs an accepted upload, and whether it bypassed the voters (%#)", (fields, reason, events) => {
  const { node, take } = serverAfter(START);
  respondToUpload(node, { ...uploadOf(USER), ...fields }, reason);
  expect(take().flatMap(({ mark }) => mark ?? [])).toEqual(events);
});
