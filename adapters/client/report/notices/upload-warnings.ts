/** Converts the uploader's reports that are warnings into a reason code, a message and details. */
import { unreachable } from "../../../../kernel/core/base/assert.ts";
import type { UploaderReport } from "../../../../kernel/boundary/upload-events.ts";
import type { JsonFields } from "../json-schema.ts";
import { WARNING_REASONS } from "../reason-codes.ts";
import { formatClockSkewWarning, formatSlowClockWarning } from "./upload-messages.ts";
import { formatRescanWarning } from "./rescan-warning.ts";
import { formatVoterWarning, voterWarningCodeOf } from "./voter-messages.ts";

const WARNING_TYPES = ["rescan", "slow_clock", "clocks", "unguarded", "voters"] as const;

export type WarningReport = Extract<UploaderReport, { type: (typeof WARNING_TYPES)[number] }>;

export function isWarningReport(report: UploaderReport): report is WarningReport {
  return WARNING_TYPES.some((type) => type === report.type);
}

export function warningOf(report: WarningReport): JsonFields<"warning"> {
  switch (report.type) {
    case "rescan": {
      const reason: keyof typeof WARNING_REASONS = "source_rescanned";
      return { reason, message: formatRescanWarning(report) };
    }
    case "slow_clock": {
      const { type: reason, behindMs } = report;
      return { reason, message: formatSlowClockWarning(report), behind_ms: behindMs };
    }
    case "clocks": {
      const { cluster, path, host, hostname, aheadMs, wall, wrong } = report;
      const times = { server_time: formatIsoTime(wall + aheadMs), client_time: formatIsoTime(wall), wrong };
      const reason: keyof typeof WARNING_REASONS = "clocks_differ";
      const message = formatClockSkewWarning(report);
      return { reason, message, cluster, path, host, hostname, ...times };
    }
    case "unguarded":
    case "voters": {
      const { cluster, path, image } = report;
      const reason: keyof typeof WARNING_REASONS = voterWarningCodeOf(report);
      const noMajority =
        report.type === "unguarded"
          ? report.noMajority
          : report.notice.kind === "no_majority"
            ? report.notice
            : null;
      const hosts = noMajority === null ? {} : { hosts: noMajority.missing.map(({ name }) => name) };
      const cause = report.type === "unguarded" ? { cause: report.reason } : {};
      return {
        reason,
        message: formatVoterWarning(report),
        cluster,
        path,
        image,
        ...cause,
        ...hosts,
      };
    }
    default:
      return unreachable(report);
  }
}

function formatIsoTime(ms: number): string {
  return new Date(ms).toISOString();
}
