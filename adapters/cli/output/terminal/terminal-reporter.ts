/**
 * The reporter for the concise format, used with `--concise`, or when stdout and stderr are both terminals and neither
 * `--plain` nor `--json` is given.
 *
 *   while the command runs: warnings, and a progress display that is erased later
 *   when it ends:           the state of the servers, the causes of a failure, the outcome
 *
 * This module only collects state and writes lines, which the other modules in this directory render. Scripts do not parse
 * this format, so its wording is not frozen. Every line is escaped here, where it is written, because most lines
 * contain remote text.
 */
import type { UploaderReport, ServerName } from "../../../../kernel/boundary/upload-events.ts";
import type { BuildIds } from "../../../../kernel/client/deployment/build-ids.ts";
import { pluralise } from "../../../plural.ts";
import { escapeForTerminal } from "../../../process/io/terminal-escaping.ts";
import {
  createOutputState,
  applyReport,
  shouldPrintOnce,
  type UploadStatus,
} from "../../../client/report/upload-state.ts";
import { createLiveRegion } from "../live-region.ts";
import type { Output, ReporterOptions } from "../sync-writer.ts";
import { GREEN, colourise, RED, type Screen, YELLOW } from "../plain/progress-view.ts";
import { NO_KEY_WARNING } from "../plain/messages.ts";
import { formatBytes, printable, shellQuote, shortId } from "../../../client/report/text-formatting.ts";
import { type Reporter, withFail } from "../../../client/report/reporter.ts";
import {
  formatMembershipChange,
  formatServerShortfall,
} from "../../../client/report/notices/waiting-messages.ts";
import { capitalise, joinNames, keyName } from "../../../client/report/format.ts";
import { describeStart, type ReleaseOperation } from "../../../client/report/operation-messages.ts";
import { describeProgress, drawProgress } from "./progress.ts";
import { type CommandError, summariseCommand } from "./command-summary.ts";
import { createServerNames } from "../../../client/report/server-names.ts";
import {
  NO_KEY_CAUSE,
  formatSourceError,
  formatSourceWarnings,
} from "../../../client/report/notices/upload-messages.ts";
import { SERVER_ROWS_MAX, type UploadContext } from "./upload-summary.ts";
import {
  formatWarningLine,
  isNewWarning,
  isWarningReport,
} from "../../../client/report/notices/upload-warnings.ts";
import type { ReportOf } from "../../../client/report/report-types.ts";
import { withBuildIds } from "./build-names.ts";

const HIGHLIGHTS: readonly (readonly [start: RegExp, color: number])[] = [
  [/^Error:/, RED],
  [/^(?:Warning:|Interrupted:|Problem\b)/, YELLOW],
  [/^(?:Deployed|Rolled back|Stopped)\b/, GREEN],
];

export type TerminalReporterOptions = Omit<ReporterOptions, "version"> & {
  readonly stderr: Output;
  readonly screen: () => Screen;
  /** False for `TERM=dumb` and `--print-progress`, in which case progress is printed as ordinary lines. */
  readonly canRedraw: boolean;
  /**
   * Whether to print the result of scanning the source. False when the source is a temporary directory that the client
   * created.
   */
  readonly showsScan: boolean;
  readonly hasSeveralClusters: boolean;
  readonly now: () => number;
  /** Looks up host names for the servers, and returns only the servers for which it found a better name. */
  readonly lookUpNames: (
    servers: Pick<UploadStatus, "holders" | "missing">,
  ) => Promise<readonly ServerName[]>;
};

export function createTerminalReporter(options: TerminalReporterOptions): Reporter {
  const { screen, canRedraw, now } = options;
  const state = createOutputState(options.diagnostics);
  const region = createLiveRegion(options.stderr);
  const [stdout, stderr] = [region.above(options.stdout), region.above(options.stderr)];
  const errors: CommandError[] = [];
  const builds: BuildIds = new Map();
  let publicKeys: readonly string[] = [];
  let signedBy = "";
  let operation: ReleaseOperation | null = null;
  let conclusion: readonly string[] = [];
  let ownNames: readonly ServerName[] = [];
  let isInterrupted = false;
  /** True once the signing keys are loaded, which happens only in commands that deploy. */
  let isDeployment = false;

  function write(output: Output, lines: readonly string[]): void {
    const highlight = (line: string): string =>
      HIGHLIGHTS.reduce(
        (text, [start, color]) => text.replace(start, (word) => colourise(word, color, screen())),
        line,
      );
    if (lines.length > 0)
      output.write(
        lines.map((line) => `${highlight(escapeForTerminal(withBuildIds(line, builds)))}\n`).join(""),
      );
  }

  /** Prints a note. A leading "warning:" or "note:", which is lower case in plain output, is capitalised. */
  function note(line: string): void {
    write(stderr, [/^(?:warning|note): /.test(line) ? capitalise(line) : line]);
  }

  function labelOfUpload({ cluster, path }: Pick<UploadStatus, "cluster" | "path">): string {
    const [first = cluster] = cluster.split(" ");
    return printable(options.hasSeveralClusters ? `${first}:${path}` : path);
  }

  function printScan(report: ReportOf<"scanned">): void {
    const { source, files, bytes } = report;
    if (options.showsScan)
      note(`Scanned ${shellQuote(source)}: ${pluralise(files, "file")}, ${formatBytes(bytes)}.${signedBy}`);
    for (const warning of formatSourceWarnings(report)) note(warning);
  }

  /** Prints urgent reports immediately, and records the others for the final summary. */
  function handle(report: UploaderReport): void {
    if (report.type === "scanned" && shouldPrintOnce(state, `scanned ${report.source}`)) printScan(report);
    else if (report.type === "error")
      errors.push({ reason: report.code, message: formatSourceError(report) });
    else if (isWarningReport(report) && isNewWarning(state, report)) note(formatWarningLine(report));
    else if (report.type === "membership")
      note(`note: ${formatMembershipChange(report, createServerNames([]).of(report.server))}`);
    else if (report.type === "waiting" && report.shortfall !== null)
      note(`warning: ${formatServerShortfall(report.shortfall)}`);
  }

  function showProgress(report: UploaderReport, upload: UploadStatus | null): void {
    if (canRedraw)
      region.show(drawProgress([...state.scans.values()], [...state.uploads.values()], screen(), now()));
    else if (report.type === "scan")
      write(stderr, drawProgress([report], [], { ...screen(), color: false }, now()));
    else if (upload !== null && (report.type === "progress" || report.type === "waiting")) {
      // Progress is reported rarely here, so a `waiting` report has the newer state of the servers.
      const current =
        report.type === "waiting" ? { ...upload, missing: report.servers, unconfirmed: [] } : upload;
      write(
        stderr,
        describeProgress(labelOfUpload(upload), current, report.type === "progress", screen(), now()),
      );
    }
  }

  function contextOf(upload: UploadStatus): UploadContext {
    const isBrief = state.uploads.size > 1;
    return { label: labelOfUpload(upload), operation, builds, ownNames, publicKeys, isBrief, nowMs: now() };
  }

  return withFail({
    progressMs: options.progressMs,
    uploads: state.uploads,
    interimPaths: state.interimPaths,
    terminal: {
      builds,
      columns: () => screen().columns,
      labelOf: labelOfUpload,
      clearProgress: () => region.erase(),
      begin(next) {
        operation = next;
        note(describeStart(next, now()));
      },
      conclude(lines) {
        conclusion = [...conclusion, ...lines];
      },
      async prepareSummary() {
        const [first, second] = state.uploads.values();
        if (first?.finished?.ok === true && second === undefined && first.holders.length <= SERVER_ROWS_MAX)
          ownNames = await options.lookUpNames(first);
      },
    },
    keys(keys, warnings, signers = []) {
      publicKeys = keys;
      isDeployment = true;
      const names = signers.map(({ publicKey, comment = null }) => keyName(publicKey, comment));
      signedBy = names.length === 0 ? "" : ` Signed by ${joinNames(names)}.`;
      for (const warning of warnings) note(`warning: ${printable(warning)}`);
      if (keys.length === 0) note(NO_KEY_WARNING);
    },
    report(report) {
      const upload = applyReport(state, report);
      handle(report);
      showProgress(report, upload);
    },
    data: (line) => write(stdout, line === null ? [] : [line]),
    bytes: (bytes) => stdout.write(bytes),
    note,
    error(reason, message, { winner } = {}) {
      // A command that deploys has already printed `NO_KEY_WARNING`, with the same advice.
      const text = isDeployment ? message.replace(NO_KEY_CAUSE, "requires a key") : message;
      errors.push({
        reason,
        message: winner === undefined ? text : text.replaceAll(winner, shortId(winner)),
      });
    },
    interrupted() {
      isInterrupted = true;
      // Clear or end the current line, on which the terminal has echoed `^C`.
      region.erase();
      stderr.write(canRedraw ? "\r\u001b[K" : "\n");
    },
    result(status) {
      const interim = isInterrupted ? [...state.interimPaths] : [];
      const uploads = [...state.uploads.values()].filter(({ path }) => !interim.includes(path));
      const hasScanned = state.sizes.size > 0;
      const summary = summariseCommand({
        diagnostics: state.diagnostics,
        status,
        isInterrupted,
        isDeployment,
        hasScanned,
        interimPaths: interim,
        uploads,
        errors,
        connectionFailures: [...state.connectionFailures.values()],
        contextOf,
      });
      region.erase();
      // If the command succeeded, print the upload summary and warnings before the command's result. If it failed,
      // print them last.
      if (status === 0) write(stderr, summary);
      write(stdout, conclusion);
      if (status !== 0) write(stderr, summary);
    },
  });
}
