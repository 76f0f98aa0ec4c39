/** Tests what a log reveals about one version. */
import { expect, test } from "vitest";
import {
  annotationsAt,
  expiryAt,
  isConfirmed,
  roleAt,
} from "../../../../kernel/reconciliation/logged-version.ts";
import { addRecord, createRecordLog } from "../../../../kernel/reconciliation/record-log.ts";
import { START_WALL_MS as T } from "../node-rig.ts";
import { A, B, confirmation, deployment, PATH, signing, versionOf } from "../server/records/records-rig.ts";

/** Looks up image A, signed at `time`, in a log that also has the given records. */
function lookUp(query, time, records) {
  const log = createRecordLog();
  for (const record of [signing(A, time), ...records]) addRecord(log, record);
  return query(log, PATH, versionOf(A, time));
}

test.each([
  ["deploy", 10, [signing(B, 9)]],
  ["cancel", 10, [signing(A, 2), signing(B, 9)]],
  ["restore", 11, [signing(A, 10)]],
  ["restore", 11, [signing(A, 2), deployment(B, 10)]],
  ["finalise", 11, [signing(A, 8)]],
  ["retry", 11, [deployment(A, 11, { action: "retry" })]],
  ["restore", 11, [deployment(A, 11, { action: "retry", key: 2 })]],
])("takes the role from the signer's record, or infers it: %s (%#)", (role, time, records) => {
  expect(lookUp(roleAt, time, records)).toBe(role);
});

test.each([
  [T + 60, [deployment(A, 11, { expires: 50 }), deployment(A, 11, { expires: 60 })]],
  [T + 40, [deployment(B, 10, { expires: 50, fallback: A, fallbackExpires: T + 40 })]],
  [null, [deployment(B, 10, { expires: 50, fallback: A })]],
  [null, [deployment(A, 10, { expires: 50 })]],
])("uses the latest expiry that was signed for the version itself (%#)", (expiry, records) => {
  expect(lookUp(expiryAt, 11, records)).toBe(expiry);
});

test("counts only the deploying key's confirmation of the same version", () => {
  const records = [confirmation(A, 10), confirmation(A, 10, { key: 2 }), confirmation(B, 10)];
  expect(records.map((each) => lookUp(isConfirmed, 10, [deployment(A, 10), each]))).toEqual([
    true,
    false,
    false,
  ]);
});

test.each([
  [11, [], "a"],
  [10, [], undefined],
  [11, [signing(A, 6)], undefined],
  [11, [signing(A, 12)], "a"],
  [11, [deployment(A, 11, { action: "assets", base: B })], "b"],
  [11, [deployment(A, 11, { message: "own" })], "own"],
])(
  "a restored version inherits the message of the deployment of its files (%#)",
  (time, records, message) => {
    const earlier = [
      signing(A, 2),
      deployment(A, 2, { message: "a" }),
      signing(B, 4),
      deployment(B, 4, { message: "b" }),
    ];
    expect(lookUp(annotationsAt, time, [...earlier, ...records]).message).toBe(message);
  },
);

test("a log entry holds at most 64 records", () => {
  const log = createRecordLog();
  expect(Array.from({ length: 65 }, () => addRecord(log, signing(A, 0))).indexOf(false)).toBe(64);
});
