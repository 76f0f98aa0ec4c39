/**
 * Withholds the reports of a superseded upload until the kernel has judged it (`kernel/client/deployment/continued-build.ts`), so
 * that a deployment whose build stays live prints no error.
 */
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { Continuation } from "../../../kernel/client/deployment/outcome.ts";
import { SUPERSEDED } from "../../../kernel/client/outcome/failures.ts";
import { asContinuedReport } from "../../../kernel/client/outcome/upload-record.ts";
import { formatContinuedBuild } from "../report/notices/upload-messages.ts";
import { displayId, type Reporter } from "../report/reporter.ts";
import { uploadKeyOf } from "../report/upload-state.ts";

export class SupersededReports {
  readonly #reporter: Reporter;
  readonly #withheld = new Map<string, UploaderReport[]>();

  constructor(reporter: Reporter) {
    this.#reporter = reporter;
  }

  report(report: UploaderReport): void {
    if (report.type !== "aborted" && report.type !== "rejected" && report.type !== "finished")
      return this.#reporter.report(report);
    const key = uploadKeyOf(report);
    const earlier = this.#withheld.get(key);
    const isWithheld =
      report.type === "finished"
        ? !report.ok &&
          (earlier !== undefined || report.missing?.some(({ refusal }) => SUPERSEDED.includes(refusal ?? "")))
        : SUPERSEDED.includes(report.reason);
    if (isWithheld) return void this.#withheld.set(key, [...(earlier ?? []), report]);
    this.release(key, null);
    this.#reporter.report(report);
  }

  /** Prints the reports of one upload: as they were, or only the last, as a success. */
  release(key: string, continuation: Continuation | null): void {
    const reports = this.#withheld.get(key) ?? [];
    this.#withheld.delete(key);
    for (const each of reports) {
      if (continuation === null) this.#reporter.report(each);
      else if (each.type === "finished") {
        this.#reporter.note(formatContinuedBuild(each.path, displayId(this.#reporter, continuation.image)));
        this.#reporter.report(asContinuedReport(each, continuation));
      }
    }
  }

  releaseAll(): void {
    for (const key of this.#withheld.keys()) this.release(key, null);
  }
}
