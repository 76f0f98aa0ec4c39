/**
 * The plain-text reporter, for output that cannot be redrawn. It prints a line for each significant event, and a
 * progress line at a fixed interval. A cause that several servers report is printed once, for the first of them; the
 * result lines name the others.
 */
import type { UploadSubject } from "../../../../kernel/boundary/upload-events.ts";
import { escapeForTerminal } from "../../../process/io/terminal-escaping.ts";
import { createOutputState, applyReport, shouldPrintOnce } from "../../../client/report/upload-state.ts";
import type { Output, ReporterOptions } from "../sync-writer.ts";
import {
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
  formatUncheckedNote,
  describeTraffic,
} from "./messages.ts";
import { formatOutcomeLines } from "./outcome-lines.ts";
import {
  type CommandError,
  isAuthenticationError,
  splitHostError,
  followsFromAuthentication,
} from "../terminal/command-summary.ts";
import { UNKNOWN_OUTCOME_TEXT } from "../../../client/report/notices/voter-messages.ts";
import { type Reporter, withFail } from "../../../client/report/reporter.ts";
import {
  advisePairSetting,
  createOutageFilter,
  formatMembershipChange,
  formatWaitingLines,
} from "../../../client/report/notices/waiting-messages.ts";
import {
  formatUploadName,
  formatSourceError,
  formatSourceWarnings,
  formatConnectionFailure,
} from "../../../client/report/notices/upload-messages.ts";
import {
  formatWarningLine,
  isNewWarning,
  isWarningReport,
} from "../../../client/report/notices/upload-warnings.ts";
import type { ReportOf } from "../../../client/report/report-types.ts";
import { describeApproval } from "../../../client/report/notices/record-messages.ts";
import { EXIT } from "../../session/exit-status.ts";
import { comparableOutputOf } from "../../../../kernel/core/model/hook-report.ts";

export type LineReporterOptions = ReporterOptions & {
  readonly stderr: Output;
  /** Returns the time since the command started. */
  readonly elapsedMs: () => number;
};

export function createLineReporter(options: LineReporterOptions): Reporter {
  const { version, stdout, stderr, progressMs, uploads: isUploadCommand = false, elapsedMs } = options;
  const state = createOutputState(options.diagnostics);
  const { diagnostics } = state;
  const withoutRepeats = createOutageFilter();
  const errors: CommandError[] = [];
  let publicKeys: readonly string[] | null = null;
  let isInterrupted = false;
  let conclusion: string | null = null;
  const print = (...lines: readonly string[]): void => {
    for (const line of lines) stderr.write(`${escapeForTerminal(line)}\n`);
  };

  function isNewCause({ cluster, path, image }: UploadSubject, ...cause: readonly unknown[]): boolean {
    return shouldPrintOnce(state, JSON.stringify([cluster, path, image, ...cause]));
  }

  /** Returns true if an error only follows from a failed authentication, which the outcome line will name. */
  function isConsequence(error: CommandError): boolean {
    if (!isUploadCommand || publicKeys === null || state.uploads.size > 0) return false;
    return followsFromAuthentication(error, errors, diagnostics.authFailureAdvice());
  }

  function printHookFailure(report: ReportOf<"received" | "aborted">): void {
    const lines = formatHookFailure(report);
    if (
      lines.length > 0 &&
      isNewCause(report, report.hooks?.how, comparableOutputOf(report.hooks?.output ?? ""))
    )
      print(...lines);
  }

  return withFail({
    progressMs,
    uploads: state.uploads,
    interimPaths: state.interimPaths,
    concludePlain(line) {
      conclusion = line;
    },
    keys(keys, warnings) {
      publicKeys = keys;
      print(...formatKeyLines(version, keys, warnings));
    },
    report(report) {
      const upload = applyReport(state, report);
      if (isWarningReport(report)) {
        if (isNewWarning(state, report)) print(formatWarningLine(report));
        return;
      }
      switch (report.type) {
        case "scan":
          return print(formatScanProgress(report));
        case "scanned":
          if (!shouldPrintOnce(state, `scanned ${report.source}`)) return;
          return print(...formatSourceWarnings(report), formatScanResult(report, elapsedMs()));
        case "progress":
          if (upload !== null) print(formatUploadProgress(upload));
          return;
        case "waiting":
          return print(...formatWaitingLines(report, withoutRepeats(report), diagnostics));
        case "membership":
          return print(`note: ${formatMembershipChange(report)}`);
        case "rejected":
          if (!isNewCause(report, report.reason, report.fatal)) return;
          print(formatRejection(report, publicKeys ?? []));
          if (report.command !== undefined) for (const line of describeApproval(report.command)) print(line);
          return;
        case "aborted":
          if (isNewCause(report, report.reason, report.detail ?? true))
            print(formatRejection(report, publicKeys ?? []));
          return printHookFailure(report);
        case "unreachable":
          if (!shouldPrintOnce(state, `unreachable ${report.cluster} ${report.host}`)) return;
          // A failed authentication has its own error message.
          if (diagnostics.authFailureAdvice(report.host) === null)
            print(formatConnectionFailure(report, diagnostics));
          return;
        case "safe":
          if (shouldPrintOnce(state, `safe ${report.cluster} ${report.path}`))
            stdout.write(`${escapeForTerminal(formatSafeToDisconnect(report))}\n`);
          return;
        case "finished": {
          if (upload === null) return;
          const traffic = report.ok ? describeTraffic(upload) : null;
          if (traffic !== null) print(`Traffic of ${formatUploadName(upload)}: ${traffic}`);
          print(formatUploadResult(upload), ...formatMissingServers(upload));
          for (const advice of advisePairSetting(report.majority)) print(`note: ${advice}`);
          if (upload.isOutcomeUnknown) print(`note: ${UNKNOWN_OUTCOME_TEXT}`);
          // Omit the note that servers did not run a `check` hook if the version is only being re-signed, because they
          // ran the hook when it first arrived.
          const unchecked = report.isSignedAgain ? null : formatUncheckedNote(upload);
          if (unchecked !== null) print(unchecked);
          return;
        }
        case "error":
          return print(`error: ${formatSourceError(report)}`);
        case "fetching": // `ciruela get` prints its own download progress.
        case "accepted":
        case "whole":
        case "hooks":
        case "confirmed":
          return; // The next progress line includes these events.
        case "received":
          return printHookFailure(report);
      }
    },
    data(line) {
      if (line !== null) stdout.write(`${escapeForTerminal(line)}\n`);
    },
    bytes: (bytes) => stdout.write(bytes),
    note: (line) => print(line),
    error(reason, message) {
      const error = { reason, message };
      if (isConsequence(error)) return;
      // Every server of a closed cluster rejects an unknown key with the same explanation.
      if (isAuthenticationError(error) && !shouldPrintOnce(state, splitHostError(error).explanation)) return;
      if (!errors.some((each) => each.reason === reason)) errors.push(error);
      print(`error: ${message}`);
    },
    interrupted(signal) {
      isInterrupted = true;
      for (const upload of state.uploads.values())
        if (upload.finished === null) print(...formatMissingServers(upload));
      print(...formatInterruption(state, signal));
    },
    result(status) {
      const uploads = [...state.uploads.values()];
      const isDeployment = isUploadCommand && publicKeys !== null;
      print(...formatOutcomeLines({ status, uploads, errors, diagnostics, isInterrupted, isDeployment }));
      if (status === EXIT.ok && conclusion !== null) print(conclusion);
    },
  });
}
