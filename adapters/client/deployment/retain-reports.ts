/**
 * Presents the two uploads of a deployment with `retain` as one. A script must not take the interim image for the
 * deployed version, so only its progress and warnings are shown, unless it fails.
 */
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { RetainStep } from "../../../kernel/client/deployment/outcome.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { isPolicyReason } from "../../../kernel/core/model/record-reasons.ts";
import { CANARY_FAILED, TAKEN_BACK } from "../../../kernel/client/outcome/failures.ts";
import { formatInterimFailure } from "../report/notices/retain-messages.ts";
import { isWarningReport } from "../report/notices/upload-warnings.ts";
import type { ReportOf } from "../report/report-types.ts";
import type { Reporter } from "../report/reporter.ts";
import { printable } from "../report/text-formatting.ts";

export type StepReporter = {
  readonly reporter: Reporter;
  /** Called before each upload. */
  begin(step: RetainStep): void;
  /** Records the traffic of the current upload, which later reports include. */
  count(report: UploaderReport): void;
  /** Explains a failure, with the withheld reports if it is that of the interim image. */
  reveal(): void;
};

const TRANSFER_COUNTERS = ["bytes", "changedBytes", "sentBytes"] as const;

/** @param scanned returns the scan of the source, whose counts and warnings replace those of each planned image */
export function createStepReporter(
  reporter: Reporter,
  path: VPath,
  scanned: () => ReportOf<"scanned"> | undefined,
): StepReporter {
  const startedAt = performance.now();
  let withheld: UploaderReport[] | null = null;
  const earlier = { bytes: 0, changedBytes: 0, sentBytes: 0 };
  let latest: Partial<typeof earlier> = {};
  let [isRolledBack, hasInterim] = [false, false];
  const warnings = new Set<string>();
  // The concise format names builds, so it has no other ID to explain.
  const namesImages = reporter.terminal === undefined;

  function withTotals(report: UploaderReport): UploaderReport {
    if (report.type === "scanned") return { ...report, ...scanned(), image: report.image };
    isRolledBack ||= report.type === "aborted" && [CANARY_FAILED, TAKEN_BACK].includes(report.reason);
    // The voters give no verdict on a version that was rolled back, but the servers have reported its fate.
    if (report.type === "finished" && isRolledBack && report.outcome?.kind === "unknown") {
      const { outcome: _, ...rest } = report;
      return withTotals(rest);
    }
    if (report.type !== "progress" && report.type !== "finished") return report;
    const totals = Object.fromEntries(
      TRANSFER_COUNTERS.map((name) => [name, earlier[name] + (report[name] ?? 0)]),
    );
    const elapsed = report.type === "finished" && { elapsedMs: Math.round(performance.now() - startedAt) };
    return { ...report, ...totals, ...elapsed };
  }

  function report(original: UploaderReport): void {
    const each = withTotals(original);
    if (isWarningReport(each)) {
      const key = `${each.type} ${"host" in each ? each.host : ""}`;
      if (!warnings.has(key)) reporter.report(each);
      warnings.add(key);
    } else if (withheld === null || ["waiting", "unreachable", "membership"].includes(each.type))
      reporter.report(each);
    else if (each.type === "progress") reporter.report({ ...each, received: [], holders: [] });
    else withheld.push(each);
  }

  return {
    reporter: { ...reporter, report },
    begin(step) {
      for (const name of TRANSFER_COUNTERS) earlier[name] += latest[name] ?? 0;
      latest = {};
      withheld = step === "interim" ? [] : null;
      if (step === "interim") reporter.interimPaths?.add(path);
      else reporter.interimPaths?.delete(path);
    },
    count(each) {
      if (each.type === "progress" || each.type === "finished") latest = each;
      if (each.type === "finished" && withheld !== null)
        hasInterim ||= each.ok || (each.holders?.length ?? 0) > 0;
    },
    reveal() {
      const note = `note: ${printable(path)}: the first step has added the new assets to the previous version, which therefore has a new ID`;
      if (withheld === null) return hasInterim && namesImages ? reporter.note(note) : undefined;
      for (const each of withheld) reporter.report(each);
      const isRejected = withheld.some((each) => "hooks" in each && each.hooks?.check === "refused");
      // A policy rejects the deployment as a whole, before any step has begun.
      const isForbidden = withheld.some((each) => each.type === "rejected" && isPolicyReason(each.reason));
      withheld = null;
      if (!isForbidden && namesImages) reporter.note(formatInterimFailure(path, isRejected));
    },
  };
}
