/** Converts the uploader's reports that are warnings into a line of text, or a reason code, a message and details. */
import { join } from "node:path";
import { unreachable } from "../../../../kernel/core/base/assert.ts";
import type { UploaderReport } from "../../../../kernel/boundary/upload-events.ts";
import { keyOf } from "../../../../kernel/core/model/ids.ts";
import type { MissingMajority } from "../../../../kernel/core/model/votes.ts";
import { describeMixedVersions } from "./layout-messages.ts";
import { formatClockSkewWarning, formatSlowClockWarning } from "./upload-messages.ts";
import { formatVoterWarning } from "./voter-messages.ts";
import { type OutputState, shouldPrintOnce } from "../upload-state.ts";
import type { Warning } from "../reporter.ts";
import { printable, quoted, formatBytes, formatClock } from "../text-formatting.ts";
import type { ReportOf } from "../report-types.ts";
import { formatBlockSize } from "../../input/block-size.ts";
import { BLOCK_BYTES, LARGE_BLOCK_BYTES } from "../../../../kernel/core/index/packed.ts";

const WARNING_TYPES = [
  "rescan",
  "slow_clock",
  "clocks",
  "delayed",
  "added_files",
  "code_in_place",
  "block_size_changed",
  "low_space",
  "deadline_at_risk",
  "minority",
  "unguarded",
  "voters",
] as const;

export type WarningReport = ReportOf<(typeof WARNING_TYPES)[number]>;

export function isWarningReport(report: UploaderReport): report is WarningReport {
  return WARNING_TYPES.some((type) => type === report.type);
}

/** Returns false for a warning that has already been printed. Each rescan, skewed clock and append is a new warning. */
export function isNewWarning(state: OutputState, report: WarningReport): boolean {
  if (report.type === "rescan" || report.type === "clocks" || report.type === "minority") return true;
  if (report.type === "delayed" || report.type === "block_size_changed")
    return shouldPrintOnce(state, `${report.type} ${report.path}`);
  if (report.type === "low_space" || report.type === "deadline_at_risk")
    return shouldPrintOnce(state, `${report.type} ${report.cluster} ${report.path}`);
  // The remedy is the same for every server and path of a base directory.
  if (report.type === "code_in_place")
    return shouldPrintOnce(state, `${report.type} ${report.cluster} ${keyOf(report.path)}`);
  // A program that writes the same files on every server causes only one warning.
  if (report.type === "added_files")
    return shouldPrintOnce(state, `${report.type} ${report.path} ${report.count} ${report.file}`);
  return shouldPrintOnce(state, report.type === "slow_clock" ? report.type : formatVoterWarning(report));
}

/** Formats a warning for the text formats. The messages about clocks include their prefix, even in JSON. */
export function formatWarningLine(report: WarningReport): string {
  const { message } = warningOf(report);
  return report.type === "slow_clock" || report.type === "clocks" ? message : `warning: ${message}`;
}

export function warningOf(report: WarningReport): Warning {
  switch (report.type) {
    case "rescan": {
      const { source, file, attempt, attempts } = report;
      const changedPath = file === "/" ? source : join(source, file);
      const message = `${quoted(changedPath)} changed while the source was read; scanning again (attempt ${attempt} of ${attempts})`;
      return { reason: "source_rescanned", message };
    }
    case "slow_clock": {
      const { type: reason, behindMs } = report;
      return { reason, message: formatSlowClockWarning(report), behind_ms: behindMs };
    }
    case "clocks": {
      const { cluster, path, host, hostname, aheadMs, wall, wrong } = report;
      const times = { server_time: formatIsoTime(wall + aheadMs), client_time: formatIsoTime(wall), wrong };
      const message = formatClockSkewWarning(report);
      return { reason: "clocks_differ", message, cluster, path, host, hostname, ...times };
    }
    case "delayed": {
      const { cluster, path, image, host } = report;
      const message = `${printable(host)} delayed ${path}, because its file times allow only one version per second; if no HTTP cache serves these files, set \`mtime-step: 1ms\` for the directory in server.yaml`;
      return { reason: "version_delayed", message, cluster, path, image, host };
    }
    case "added_files": {
      const { cluster, path, image, host, file, count } = report;
      const files = `${quoted(file)}${count > 1 ? ` and ${count - 1} more` : ""}`;
      const message = `a program had added ${files} to ${printable(path)} on ${printable(host)}, and this deployment removes that: on each server that logs added_files_removed, copy what you need from the replaced version within a minute (it is beside the path as .tmp.*, or in the versions directory), keep such data outside the path, and deploy a symbolic link to it`;
      return { reason: "added_files_removed", message, cluster, path, image, host };
    }
    case "code_in_place": {
      const { cluster, path, image, host } = report;
      const message = describeMixedVersions(path, report, `${printable(host)} has`);
      return { reason: "no_versions_directory", message, cluster, path, image, host };
    }
    case "block_size_changed": {
      const { type: reason, cluster, path, image, blockBytes } = report;
      return { reason, message: describeBlockSizeChange(path, blockBytes), cluster, path, image };
    }
    case "low_space": {
      const { type: reason, cluster, path, host, freeBytes, servers, bytes } = report;
      const others = servers > 1 ? ` (the least of ${servers} such servers)` : "";
      const message = `the source of ${printable(path)} has ${formatBytes(bytes)}, but ${host} has only ${formatBytes(freeBytes)} free${others}: a server rejects the version unless it already has enough of its files`;
      return { reason, message, cluster, path, host };
    }
    case "deadline_at_risk": {
      const { type: reason, cluster, path, image, remainingMs, leftMs } = report;
      const message = `at the current rate, ${printable(path)} needs another ${formatClock(remainingMs)}, but the deadline is in ${formatClock(leftMs)}: run the command again with a longer --deadline; the servers resume the upload if you do so within two minutes`;
      return { reason, message, cluster, path, image };
    }
    case "minority": {
      const { cluster, path, image, confirmed, total } = report;
      const message = `only ${confirmed} of ${total} servers confirmed the append to ${printable(path)}, so the others may already have a different version there; check with \`ciruela doctor\` when all are reachable, and use \`--confirm majority\` for appends`;
      return { reason: "minority_append", message, cluster, path, image };
    }
    case "unguarded":
    case "voters": {
      const { cluster, path, image } = report;
      const common = { message: formatVoterWarning(report), cluster, path, image };
      if (report.type === "unguarded") {
        const reason = report.isUnconditional ? "unconditional" : "unguarded";
        return { reason, ...common, cause: report.reason, ...hostsOf(report.noMajority) };
      }
      return report.notice.kind === "no_majority"
        ? { reason: "no_majority", ...common, ...hostsOf(report.notice) }
        : { reason: "voters_disagree", ...common };
    }
    default:
      return unreachable(report);
  }
}

export function describeBlockSizeChange(path: string, blockBytes: number): string {
  const other = formatBlockSize(blockBytes === BLOCK_BYTES ? LARGE_BLOCK_BYTES : BLOCK_BYTES);
  return `the block size of ${printable(path)} changes from ${other} to ${formatBlockSize(blockBytes)}, so every file above 32 KiB is transferred and stored again; if that is not intended, sync the files with --block-size ${other}`;
}

function formatIsoTime(ms: number): string {
  return new Date(ms).toISOString();
}

function hostsOf(majority: MissingMajority | null): Pick<Warning, "hosts"> {
  return majority === null ? {} : { hosts: majority.missing.map(({ name }) => name) };
}
