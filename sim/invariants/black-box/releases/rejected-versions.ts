/**
 * Checks that a version rejected by the check hook, or aborted after a failed canary release, is committed again only
 * under a newer signature.
 */
import { CHECK_REFUSED } from "../../../../kernel/core/model/hook-report.ts";
import type { Checker } from "../checker.ts";
import { Violation } from "../../violation.ts";
import { locationKey, deleteHost } from "../../tables.ts";

export function createRejectedVersionChecker(): Checker<"onTraceEvent" | "onDataLoss"> {
  /**
   * Signature timestamps (Unix milliseconds) of the downloading and of the rejected versions, by host, path and image.
   */
  const downloading = new Map<string, number>();
  const rejected = new Map<string, number>();

  return {
    onTraceEvent({ host, mark, fields, path, image, reason }) {
      if (mark === "config_changed") return deleteHost(host, rejected); // the check hook may have been changed or removed
      const version = locationKey(host, path, image);
      if (mark === "download_started") downloading.set(version, Number(fields["timestamp"]));
      const isPermanent = [CHECK_REFUSED, "canary_failed"].includes(reason);
      if (mark === "download_aborted" && isPermanent) rejected.set(version, downloading.get(version) ?? 0);
      const before = rejected.get(version);
      if (mark === "download_done" && before !== undefined && Number(fields["timestamp"]) <= before)
        throw new Violation(
          "shown_again",
          `${version} was rejected, but is served again under the same signature`,
        );
    },
    onDataLoss: (host) => deleteHost(host, rejected),
  };
}
