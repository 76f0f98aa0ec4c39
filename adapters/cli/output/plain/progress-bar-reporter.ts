/**
 * A reporter that prints the plain lines of `line-reporter.ts` with progress bars below them. Used when stderr is a terminal
 * and the concise format is off.
 */
import { createOutputState, applyReport } from "../../../client/report/upload-state.ts";
import { createLineReporter, type LineReporterOptions } from "./line-reporter.ts";
import { createLiveRegion } from "../live-region.ts";
import { drawScan, drawUploads, type Screen } from "./progress-view.ts";
import type { Reporter } from "../../../client/report/reporter.ts";

export type ProgressBarOptions = LineReporterOptions & {
  /** Returns the current terminal size, which changes when the user resizes the window. */
  readonly screen: () => Screen;
};

export function createProgressBarReporter(options: ProgressBarOptions): Reporter {
  const { stdout, stderr, screen } = options;
  const state = createOutputState(options.diagnostics);
  const region = createLiveRegion(stderr);

  function draw(): void {
    const size = screen();
    region.show([
      ...[...state.scans.values()].slice(0, size.rows - 1).map((scan) => drawScan(scan, size)),
      ...(state.scans.size > 0 ? [] : drawUploads([...state.uploads.values()], size)),
    ]);
  }

  const lines = createLineReporter({
    ...options,
    stdout: region.above(stdout),
    stderr: region.above(stderr),
  });

  return {
    ...lines,
    report(report) {
      applyReport(state, report);
      if (report.type !== "scan" && report.type !== "progress") lines.report(report);
      draw();
    },
    result(status, elapsedMs) {
      region.erase();
      lines.result(status, elapsedMs);
    },
  };
}
