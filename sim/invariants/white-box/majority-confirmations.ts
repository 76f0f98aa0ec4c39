/**
 * Checks `--confirm majority`: a client skips only servers that a fault has affected, and names each of them. The
 * black-box checker of client results verifies the size of the majority.
 */
import { hasOnlyOutages, OUTAGE_VERBS } from "../model/client-obligations.ts";
import { type HasFault, type InspectedCluster, type WhiteBoxChecker, committedImageAt } from "./checker.ts";
import { Violation } from "../violation.ts";

export function createMajorityChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  const { nodes } = cluster;
  if (!hasOnlyOutages(cluster, has)) return {};

  return {
    onClientReport({ name, upload }, report) {
      if (upload.confirm !== "majority" || report.type !== "finished" || !report.ok) return;
      const { holders = [], missing = [] } = report;
      for (const { name: server, machine, address } of nodes.values()) {
        if (holders.some((each) => each.machine === machine)) continue;
        const skipped = missing.find((each) => each.address === address);
        // A server may confirm before its receipt arrives.
        if (skipped === undefined && committedImageAt(cluster, server, upload.path) === report.image)
          continue;
        if (skipped?.cause !== "unreachable")
          throw new Violation(
            "wrong_status",
            `${name} succeeded without ${server}, and did not name it as down`,
          );
        if (!has(server, ...OUTAGE_VERBS))
          throw new Violation("false_success", `${name} succeeded without ${server}, which was never down`);
      }
    },
  };
}
