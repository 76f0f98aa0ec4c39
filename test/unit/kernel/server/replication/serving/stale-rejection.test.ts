/** Tests which of a peer's rejections reach a client whose own signature the server has not stored yet. */
import { expect, test } from "vitest";
import { EMPTY_HOOK_REPORT } from "../../../../../../kernel/core/model/hook-report.ts";
import { forwardRejection } from "../../../../../../kernel/server/replication/receipts/receipts.ts";
import {
  recordIfUnsent,
  recordUploader,
  watchPath,
} from "../../../../../../kernel/server/state/replication/receipts.ts";
import { createRig } from "../../../node-rig.ts";

test.each([
  [1_000, false],
  [2_001, true],
])(
  "for a retry signed at 2001, forwards the rejection of a signature at %i: %s",
  (timestamp, isForwarded) => {
    const { node } = createRig();
    const [conn, path, image, peer] = [2, "/site/a", "a".repeat(64), { machine: "b".repeat(32), name: "n2" }];
    watchPath(node.receipts, conn, { path, image, timestamp: 2_001 }, node.config.limits);
    recordUploader(node.receipts, conn, image, node.config.limits);
    const hooks = { ...EMPTY_HOOK_REPORT, check: "refused" };
    forwardRejection(node, peer, { path, image, timestamp, reason: "check_refused", hooks });
    expect(recordIfUnsent(node.receipts, conn, path, image, `refused ${peer.machine}`)).toBe(!isForwarded);
  },
);
