/** Tests the base of a reservation, the wait for an orphan, and the checks of an upload's record and keys. */
import { expect, test } from "vitest";
import { RECORD_KINDS } from "../../../../../../kernel/core/model/record.ts";
import { decideUpload } from "../../../../../../kernel/server/replication/admission/decide-upload.ts";
import {
  refusalFor,
  reservationBaseOf,
  reservationStatusOf,
} from "../../../../../../kernel/server/replication/admission/reservation.ts";
import { describesUpload } from "../../../../../../kernel/server/replication/admission/upload-records.ts";
import { START_WALL_MS as T } from "../../../node-rig.ts";
import { A, B, C, PATH, serverAfter, versionOf } from "../replication-rig.ts";

const uploadOf = (sender, fields = {}) => ({
  sender: { kind: "client", oldImage: A, change: {}, ...sender },
  path: PATH,
  mode: "replace",
  version: versionOf(C, 30),
  ...fields,
});
const PENDING = "has a A@10; start; upload a B@20; done put_promise";

test.each([
  [{}, {}, A],
  [{ oldImage: B }, {}, B],
  [{ oldImage: C }, {}, "replace_doesnt_match_index"],
  [{ change: { oldTimestamp: T + 10 } }, {}, A],
  [{ change: { oldTimestamp: T + 8 } }, {}, "replace_doesnt_match_index"],
  [{}, { version: versionOf(C, 19) }, "older_than_present"],
  [{ oldImage: B }, { version: versionOf(C, 21) }, B],
  [{ oldImage: B }, { version: versionOf(C, 22) }, "older_than_present"],
  [{ oldImage: B }, { version: versionOf(C, 23) }, "older_than_present"],
  [{ oldImage: B }, { version: versionOf(B, 23) }, B],
  [{ oldImage: B }, { version: versionOf(C, 24) }, B],
  [{}, { version: versionOf(B, 20) }, null],
  [{}, { path: "/site/b" }, null],
  [{}, { reservation: { kind: "reserved" } }, null],
  [{ kind: "peer" }, {}, null],
  [{ oldImage: null }, {}, null],
  [{ change: { isUnguarded: true } }, {}, null],
  [{ change: undefined }, {}, A],
  [{ change: undefined, oldImage: C }, {}, B],
  [{ change: undefined }, { version: versionOf(C, 19) }, null],
])("reserves a conditional upload on the version that it expects (%#)", (sender, fields, expected) => {
  const base = reservationBaseOf(serverAfter(PENDING).node, uploadOf(sender, fields));
  expect(base?.image ?? base).toBe(expected);
});

test.each([
  ["reserved", {}, null, true],
  ["unguarded", {}, "no_majority", true],
  ["unguarded", undefined, null, false],
  ["no_majority", undefined, "no_majority", false],
  ["stale_base", {}, "replace_doesnt_match_index", false],
  ["stale_time", {}, "older_than_present", false],
  ["disk_failed", {}, "io", false],
])("converts the voters' result %s to a response (%#)", (kind, change, reason, hasStatus) => {
  const reservation = { kind, code: "io" };
  const upload = uploadOf({ change }, { reservation });
  expect(refusalFor(upload, reservation)).toBe(reason);
  expect(reservationStatusOf(upload)).toBe(hasStatus ? reservation : undefined);
});

test.each([
  [{}, "start"],
  [{ lostMs: 1_999 }, "later"],
  [{ sender: { change: undefined } }, "later"],
  [{ sender: { change: { isUnguarded: true } } }, "later"],
  [{ grant: { attempt: null } }, "later"],
  [{ grant: { version: versionOf(B, 18) } }, "later"],
  [{ sender: { oldImage: "f".repeat(64) }, lostMs: 0 }, "refuse"],
  [{ fields: { version: versionOf(C, 19) } }, "refuse"],
])(
  "a newer guarded change replaces a reserved orphan after two seconds (%#)",
  ({ lostMs = 2_000, sender, grant, fields }, kind) => {
    const { node, download, at } = serverAfter(PENDING);
    const grants = [{ version: versionOf(B, 20), attempt: "1", ...grant }];
    node.votes.directories.set("site", { records: new Map([[PATH, { grants }]]) });
    download.sourceLostSince = 500;
    const verdict = decideUpload(at(500 + lostMs), uploadOf(sender, fields), node.config.directories[0]);
    expect(verdict.kind ?? verdict).toBe(kind);
  },
);

test("accepts only the deployment record of the uploaded path, image and time", () => {
  const own = { kind: RECORD_KINDS.deploy, path: PATH, image: C, time: T + 30 };
  const changes = [{}, { kind: RECORD_KINDS.approve }, { path: "/site/b" }, { image: A }, { time: T }];
  expect(changes.filter((each) => describesUpload(uploadOf({}), { statement: { ...own, ...each } }))).toEqual(
    [{}],
  );
});
