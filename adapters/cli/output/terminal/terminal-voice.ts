/**
 * The reporter for the concise format, used when stdout and stderr are both terminals and neither `--plain` nor
 * `--json` is given.
 *
 *   while the command runs: warnings, and a progress display that is erased later
 *   when it ends:           the state of the servers, the causes of a failure, the outcome
 *
 * This module only collects state and writes lines, which the other modules in this directory render. Scripts never see
 * this format, so its wording is not frozen. Every line is escaped here, where it is written, because most lines
 * contain remote text.
 */
import type { Report, ServerName } from "../../../../kernel/report.ts";
import { counted } from "../../../plural.ts";
import { escaped } from "../../../printable.ts";
import { createFacts, learn, tellOnce, type UploadFacts } from "../facts.ts";
import { createLiveRegion } from "../live-region.ts";
import type { Output } from "../output.ts";
import { fit, GREEN, paint, RED, type Screen, YELLOW } from "../picture.ts";
import { rescanSentence } from "../rescan.ts";
import {
  clocksSentence,
  NO_KEY_WARNING,
  slowClockSentence,
  sourceSentence,
  sourceWarnings,
} from "../sentences.ts";
import { formatBytes, printable, shellWord, shortId } from "../text.ts";
import { type Voice, withFail } from "../voice.ts";
import { membershipSentence, shortfallSentence } from "../waiting.ts";
import { capitalise, joinNames, keyName } from "./format.ts";
import { describeStart, type Operation } from "./operation.ts";
import { drawProgress, type Scan } from "./progress.ts";
import { type CommandError, type ConnectionFailure, summariseRun } from "./run-summary.ts";
import { createServerNames } from "./server-names.ts";
import type { SurveyedServer } from "./server-state.ts";
import { hasFailedHook, SERVER_ROWS_MAX, type UploadContext } from "./upload-summary.ts";

/** Maximum number of failed uploads for which we look up the live version, since each lookup contacts every server. */
const SURVEYS_MAX = 8;
const HIGHLIGHTS: readonly (readonly [start: RegExp, color: number])[] = [
  [/^Error:/, RED],
  [/^(?:Warning:|Interrupted:|Problem\b)/, YELLOW],
  [/^(?:Deployed|Rolled back|Stopped)\b/, GREEN],
];

export type TerminalOptions = {
  readonly stdout: Output;
  readonly stderr: Output;
  readonly progressMs: number;
  readonly screen: () => Screen;
  /** False for `TERM=dumb` and `--print-progress`, in which case progress is printed as ordinary lines. */
  readonly canRedraw: boolean;
  /** False to hide the scan result, because the scanned directory is a temporary one that the user did not specify. */
  readonly showsScan: boolean;
  readonly hasSeveralClusters: boolean;
  readonly isCanary: boolean;
  readonly now: () => number;
  /**
   * Surveys the cluster after a failed upload. With `awaitsRevert`, it first gives canary servers time to roll back.
   */
  readonly surveyAfter: (upload: UploadFacts, awaitsRevert: boolean) => Promise<readonly SurveyedServer[]>;
  /** Looks up host names for the servers, and returns only the servers for which it found a better name. */
  readonly lookUpNames: (servers: Pick<UploadFacts, "holders" | "missing">) => Promise<readonly ServerName[]>;
};

export function createTerminalVoice(options: TerminalOptions): Voice {
  const { screen, canRedraw, isCanary, now } = options;
  const facts = createFacts();
  const region = createLiveRegion(options.stderr);
  const [stdout, stderr] = [region.above(options.stdout), region.above(options.stderr)];
  const scans = new Map<string, Scan>();
  const surveys = new Map<UploadFacts, readonly SurveyedServer[]>();
  const errors: CommandError[] = [];
  const connectionFailures: ConnectionFailure[] = [];
  let publicKeys: readonly string[] = [];
  let signedBy = "";
  let operation: Operation | null = null;
  let conclusion: readonly string[] = [];
  let ownNames: readonly ServerName[] = [];
  let isInterrupted = false;

  function write(output: Output, lines: readonly string[]): void {
    const highlight = (line: string): string =>
      HIGHLIGHTS.reduce(
        (text, [start, color]) => text.replace(start, (word) => paint(word, color, screen())),
        line,
      );
    if (lines.length > 0) output.write(lines.map((line) => `${highlight(escaped(line))}\n`).join(""));
  }

  /** Prints a note, capitalising the lower-case "warning:" or "note:" prefix that it has for the plain format. */
  function note(line: string): void {
    write(stderr, [/^(?:warning|note): /.test(line) ? capitalise(line) : line]);
  }

  function labelOfUpload({ cluster, path }: Pick<UploadFacts, "cluster" | "path">): string {
    const [first = cluster] = cluster.split(" ");
    return printable(options.hasSeveralClusters ? `${first}:${path}` : path);
  }

  function printScan(report: Extract<Report, { type: "scanned" }>): void {
    const { source, files, bytes } = report;
    if (options.showsScan)
      note(`Scanned ${shellWord(source)}: ${counted(files, "file")}, ${formatBytes(bytes)}.${signedBy}`);
    for (const warning of sourceWarnings(report)) note(warning);
  }

  /** Prints urgent reports immediately, and records the others for the final summary. */
  function handle(report: Report): void {
    if (report.type === "scan") scans.set(report.source, report);
    else if (report.type === "scanned") {
      scans.delete(report.source);
      if (tellOnce(facts, `scanned ${report.source}`)) printScan(report);
    } else if (report.type === "error") {
      scans.clear();
      errors.push({ reason: report.code, message: sourceSentence(report) });
    } else if (report.type === "unreachable") connectionFailures.push(report);
    else if (report.type === "rescan") note(`warning: ${rescanSentence(report)}`);
    else if (report.type === "clocks") note(clocksSentence(report));
    else if (report.type === "slow_clock" && tellOnce(facts, report.type)) note(slowClockSentence(report));
    else if (report.type === "membership")
      note(`note: ${membershipSentence(report, createServerNames([]).of(report.server))}`);
    else if (report.type === "waiting" && report.shortfall !== null)
      note(`warning: ${shortfallSentence(report.shortfall)}`);
  }

  function showProgress(report: Report, upload: UploadFacts | null): void {
    if (canRedraw)
      region.show(drawProgress([...scans.values()], [...facts.uploads.values()], screen(), now()));
    else if (report.type === "scan" || report.type === "progress" || report.type === "waiting") {
      const lines = drawProgress(
        report.type === "scan" ? [report] : [],
        upload === null ? [] : [upload],
        { ...screen(), color: false },
        now(),
      );
      write(stderr, lines);
    }
  }

  function contextOf(upload: UploadFacts): UploadContext {
    const survey = surveys.get(upload) ?? [];
    const isBrief = facts.uploads.size > 1;
    return {
      label: labelOfUpload(upload),
      operation,
      isCanary,
      survey,
      ownNames,
      publicKeys,
      isBrief,
      nowMs: now(),
    };
  }

  return withFail({
    progressMs: options.progressMs,
    terminal: {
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
        const [first, second] = facts.uploads.values();
        if (first?.finished?.ok === true && second === undefined && first.holders.length <= SERVER_ROWS_MAX)
          ownNames = await options.lookUpNames(first);
        const failed = [...facts.uploads.values()].filter(
          ({ finished }) =>
            finished?.ok === false && finished.why !== "unreachable" && finished.why !== "may_not_read",
        );
        if (failed.length === 0) return;
        if (canRedraw) region.show([fit("Checking which version is live...", screen().columns)]);
        const survey = async (upload: UploadFacts): Promise<void> =>
          void surveys.set(upload, await options.surveyAfter(upload, isCanary && hasFailedHook(upload)));
        await Promise.all(failed.slice(0, SURVEYS_MAX).map(survey));
      },
    },
    keys(keys, warnings, signers = []) {
      publicKeys = keys;
      const names = signers.map(({ publicKey, comment = null }) => keyName(publicKey, comment));
      signedBy = names.length === 0 ? "" : ` Signed by ${joinNames(names)}.`;
      for (const warning of warnings) note(`warning: ${printable(warning)}`);
      if (keys.length === 0) note(NO_KEY_WARNING);
    },
    report(report) {
      const upload = learn(facts, report);
      handle(report);
      showProgress(report, upload);
    },
    data: (line) => write(stdout, line === null ? [] : [line]),
    bytes: (bytes) => stdout.write(bytes),
    note,
    error(reason, message, { winner } = {}) {
      errors.push({
        reason,
        message: winner === undefined ? message : message.replaceAll(winner, shortId(winner)),
      });
    },
    interrupted() {
      isInterrupted = true;
      // Clear or end the current line, on which the terminal has echoed `^C`.
      region.erase();
      stderr.write(canRedraw ? "\r\u001b[K" : "\n");
    },
    result(status) {
      const uploads = [...facts.uploads.values()];
      const hasScanned = facts.sizes.size > 0;
      const summary = summariseRun({
        status,
        isInterrupted,
        hasScanned,
        uploads,
        errors,
        connectionFailures,
        contextOf,
      });
      region.erase();
      // On success, print the summary (only warnings, if nothing was uploaded) before the result. On failure, print it
      // last.
      if (status === 0) write(stderr, summary);
      write(stdout, conclusion);
      if (status !== 0) write(stderr, summary);
    },
  });
}
