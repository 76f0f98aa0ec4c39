/**
 * A reporter that prints the plain lines of `lines.ts` with progress bars below them. Used when stderr is a terminal
 * and the concise format is off.
 */
import type { Report } from "../../../kernel/report.ts";
import { createFacts, learn } from "./facts.ts";
import { createLines, type LineOptions } from "./lines.ts";
import { createLiveRegion } from "./live-region.ts";
import { drawScan, drawUploads, type Screen } from "./picture.ts";
import type { Voice } from "./voice.ts";

export type BarOptions = LineOptions & {
  /** Returns the current terminal size, which changes when the user resizes the window. */
  readonly screen: () => Screen;
};

export function createBar(options: BarOptions): Voice {
  const { stdout, stderr, screen } = options;
  const facts = createFacts();
  const region = createLiveRegion(stderr);
  let scans = new Map<string, Extract<Report, { type: "scan" }>>();

  function draw(): void {
    const now = screen();
    region.show([
      ...[...scans.values()].slice(0, now.rows - 1).map((scan) => drawScan(scan, now)),
      ...(scans.size > 0 ? [] : drawUploads([...facts.uploads.values()], now)),
    ]);
  }

  const lines = createLines({ ...options, stdout: region.above(stdout), stderr: region.above(stderr) });

  return {
    ...lines,
    report(report) {
      learn(facts, report);
      if (report.type === "scan") scans.set(report.source, report);
      else if (report.type !== "progress") lines.report(report);
      if (report.type === "scanned") scans.delete(report.source);
      if (report.type === "error") scans = new Map();
      draw();
    },
    result: () => region.erase(),
  };
}
