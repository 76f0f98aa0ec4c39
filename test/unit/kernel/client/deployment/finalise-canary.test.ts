/**
 * Tests when the client re-signs a canary release to finalise it. The re-signed upload has no canary plan, so it must
 * not be sent until every step has finished.
 */
import { expect, test } from "vitest";
import { finalisationJobsOf } from "../../../../../kernel/client/deployment/finalise-canary.ts";
import type { ImageId, MachineId } from "../../../../../kernel/core/model/ids.ts";
import { UploaderTestBench, IMAGE, PATH } from "../upload/uploader-test-bench.ts";

const [FIRST, SECOND] = ["1".repeat(32), "2".repeat(32)] as [MachineId, MachineId];
const ROLLBACK = { image: "cd".repeat(32) as ImageId, timestamp: 1_001, signatures: [] };

function finalUploadsAfter(done: readonly MachineId[], ok: boolean, rollback: typeof ROLLBACK | null) {
  const transfers = new UploaderTestBench(["a"]).state.transfers.map((transfer) => ({
    ...transfer,
    signed: { timestamp: 1_000, signatures: [], canary: { steps: [[FIRST], [SECOND]], retreat: rollback } },
    receipts: new Map(done.map((machine) => [machine, "name"])),
    finished: { ok, why: "received" as const },
  }));
  return finalisationJobsOf(transfers);
}

test("after all canary steps finish, the client re-signs the release as a conditional replace that is newer than its pre-signed rollback", () => {
  const job = { path: PATH, known: IMAGE, oldImage: IMAGE, signedAt: 1_003 };
  expect(finalUploadsAfter([FIRST, SECOND], true, ROLLBACK)).toMatchObject([job]);
});

test("the client does not re-sign a canary release that has unfinished steps, has failed, or has no pre-signed rollback", () => {
  expect(finalUploadsAfter([FIRST], true, ROLLBACK)).toEqual([]);
  expect(finalUploadsAfter([FIRST, SECOND], false, ROLLBACK)).toEqual([]);
  expect(finalUploadsAfter([FIRST, SECOND], true, null)).toEqual([]);
});
