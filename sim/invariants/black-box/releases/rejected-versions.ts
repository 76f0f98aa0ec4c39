/**
 * Checks that a version rejected by the check hook, or aborted after a failed canary release, is committed again only
 * under a newer signature.
 */
import { CHECK_REFUSED } from "../../../../kernel/core/model/hook-report.ts";
import type { Checker } from "../checker.ts";
import { locationKey } from "../upload-ledger.ts";
import { Violation } from "../violation.ts";

export type RejectedVersionChecker = Checker<"onTraceEvent" | "onDataLoss">;

export function createRejectedVersionChecker(): RejectedVersionChecker {
  /**
   * Signature timestamps (Unix milliseconds) of the downloading and of the rejected versions, by host, path and image.
   */
  const downloading = new Map<string, number>();
  const rejected = new Map<string, number>();

  function forget(host: string): void {
    for (const version of rejected.keys()) if (version.startsWith(`${host} `)) rejected.delete(version);
  }

  return {
    onTraceEvent({ host, mark, fields }) {
      if (mark === "config_changed") return forget(host); // the check hook may have been changed or removed
      const version = `${locationKey(host, String(fields["path"]))} ${String(fields["image"])}`;
      if (mark === "download_started") downloading.set(version, Number(fields["timestamp"]));
      const isPermanent = [CHECK_REFUSED, "canary_failed"].includes(String(fields["reason"]));
      if (mark === "download_aborted" && isPermanent) rejected.set(version, downloading.get(version) ?? 0);
      const before = rejected.get(version);
      if (mark === "download_done" && before !== undefined && Number(fields["timestamp"]) <= before)
        throw new Violation(
          "shown_again",
          `${version} was rejected, but is served again under the same signature`,
        );
    },
    onDataLoss: forget,
  };
}
