/**
 * Progress output of `ciruela get`: one redrawn line on a terminal, a new line every 30 s in a pipe, or JSON objects.
 */
import { isatty } from "node:tty";
import type { UploaderReport } from "../../../../kernel/boundary/upload-events.ts";
import { jsonObject } from "../../../client/report/json-schema.ts";
import { createOutput } from "../sync-writer.ts";
import { drawDownload, currentScreen } from "./progress-view.ts";
import { percentComplete } from "./messages.ts";
import type { Reporter } from "../../../client/report/reporter.ts";
import { formatByteProgress } from "../../../client/report/text-formatting.ts";

const STDERR = 2;

export type FetchProgress = {
  readonly report: (report: UploaderReport) => void;
  /** Erases the progress line from the terminal. */
  end(): void;
};

export function createFetchProgress(json: boolean, reporter: Reporter): FetchProgress {
  const stderr = createOutput(STDERR);
  const canRedraw = !json && isatty(STDERR) && process.env["TERM"] !== "dumb";
  let lastPrintedAt = performance.now();
  let isVisible = false;
  return {
    report(report) {
      if (report.type !== "fetching") return;
      const { path, bytes, bytesTotal } = report;
      if (canRedraw) {
        stderr.write(`\r${drawDownload(report, currentScreen())}\u001b[K`);
        isVisible = true;
        return;
      }
      if (performance.now() - lastPrintedAt < reporter.progressMs) return;
      lastPrintedAt = performance.now();
      const percent = percentComplete(bytes, bytesTotal);
      reporter.note(
        `Progress of ${path}: ${percent}% (${formatByteProgress(bytes, bytesTotal)})`,
        jsonObject("progress of get", { path, bytes, bytes_total: bytesTotal }),
      );
    },
    end() {
      if (isVisible) stderr.write("\r\u001b[K");
      isVisible = false;
    },
  };
}
