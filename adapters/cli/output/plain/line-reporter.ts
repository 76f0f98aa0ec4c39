/**
 * The plain-text reporter, for output that cannot be redrawn. It prints a line for each significant event, and a
 * progress line at a fixed interval.
 */
import { escapeForTerminal } from "../../../process/io/terminal-escaping.ts";
import { createOutputState, applyReport, shouldPrintOnce } from "../upload-state.ts";
import type { Output } from "../sync-writer.ts";
import {
  formatClockSkewWarning,
  formatUploadName,
  formatUploadResult,
  formatHookFailure,
  formatInterruption,
  formatKeyLines,
  formatMissingServers,
  formatUploadProgress,
  formatRejection,
  formatSafeToDisconnect,
  formatScanResult,
  formatScanProgress,
  formatSlowClockWarning,
  formatSourceError,
  formatSourceWarnings,
  formatUncheckedNote,
  formatConnectionFailure,
} from "./messages.ts";
import { formatRescanWarning } from "../notices/rescan-warning.ts";
import { formatVoterWarning, isOutcomeUnknown, UNKNOWN_OUTCOME_TEXT } from "../notices/voter-messages.ts";
import { type Reporter, withFail } from "../reporter.ts";
import {
  createOutageFilter,
  formatMembershipChange,
  formatWaitingLines,
} from "../notices/waiting-messages.ts";
import { describeTraffic } from "../notices/traffic-summary.ts";

export type LineReporterOptions = {
  readonly version: string;
  readonly stdout: Output;
  readonly stderr: Output;
  readonly progressMs: number;
  /** Returns the time since the command started. */
  readonly elapsedMs: () => number;
};

export function createLineReporter({
  version,
  stdout,
  stderr,
  progressMs,
  elapsedMs,
}: LineReporterOptions): Reporter {
  const state = createOutputState();
  const withoutRepeats = createOutageFilter();
  let publicKeys: readonly string[] = [];
  const print = (line: string) => stderr.write(`${escapeForTerminal(line)}\n`);
  return withFail({
    progressMs,
    keys(keys, warnings) {
      publicKeys = keys;
      for (const line of formatKeyLines(version, keys, warnings)) print(line);
    },
    report(report) {
      const upload = applyReport(state, report);
      switch (report.type) {
        case "scan":
          return print(formatScanProgress(report));
        case "rescan":
          return print(`warning: ${formatRescanWarning(report)}`);
        case "scanned": {
          if (!shouldPrintOnce(state, `scanned ${report.source}`)) return;
          for (const line of formatSourceWarnings(report)) print(line);
          return print(formatScanResult(report, elapsedMs()));
        }
        case "progress":
          if (upload !== null) print(formatUploadProgress(upload));
          return;
        case "waiting":
          for (const line of formatWaitingLines(report, withoutRepeats(report))) print(line);
          return;
        case "membership":
          return print(`note: ${formatMembershipChange(report)}`);
        case "rejected":
        case "aborted":
          print(formatRejection(report, publicKeys));
          if (report.type === "aborted") for (const line of formatHookFailure(report)) print(line);
          return;
        case "unreachable":
          if (shouldPrintOnce(state, `unreachable ${report.cluster} ${report.host}`))
            print(formatConnectionFailure(report));
          return;
        case "slow_clock":
          if (shouldPrintOnce(state, "slow_clock")) print(formatSlowClockWarning(report));
          return;
        case "unguarded":
        case "voters":
          if (shouldPrintOnce(state, formatVoterWarning(report)))
            print(`warning: ${formatVoterWarning(report)}`);
          return;
        case "safe":
          if (shouldPrintOnce(state, `safe ${report.cluster} ${report.path}`))
            stdout.write(`${escapeForTerminal(formatSafeToDisconnect(report))}\n`);
          return;
        case "finished": {
          if (upload === null) return;
          const traffic = report.ok ? describeTraffic(upload) : null;
          if (traffic !== null) print(`Traffic of ${formatUploadName(upload)}: ${traffic}`);
          print(formatUploadResult(upload));
          for (const line of formatMissingServers(upload)) print(line);
          if (isOutcomeUnknown(report)) print(`note: ${UNKNOWN_OUTCOME_TEXT}`);
          // Omit the note that servers did not run a `check` hook if the version is only being re-signed, because they
          // ran the hook when it first arrived.
          const unchecked = report.isSignedAgain ? null : formatUncheckedNote(upload);
          if (unchecked !== null) print(unchecked);
          return;
        }
        case "clocks":
          return print(formatClockSkewWarning(report));
        case "error":
          return print(`error: ${formatSourceError(report)}`);
        case "fetching": // `ciruela get` prints its own download progress.
        case "accepted":
        case "whole":
        case "hooks":
        case "confirmed":
          return; // The next progress line includes these events.
        case "received":
          for (const line of formatHookFailure(report)) print(line);
          return;
      }
    },
    data(line) {
      if (line !== null) stdout.write(`${escapeForTerminal(line)}\n`);
    },
    bytes: (bytes) => stdout.write(bytes),
    note: print,
    error: (_, message) => print(`error: ${message}`),
    interrupted(signal) {
      for (const line of formatInterruption(state, signal)) print(line);
      for (const upload of state.uploads.values())
        if (upload.finished === null) for (const line of formatMissingServers(upload)) print(line);
    },
    result() {},
  });
}
