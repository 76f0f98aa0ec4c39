/**
 * Progress output of `ciruela get`: one redrawn line on a terminal, a new line every 30 s in a pipe, or JSON objects.
 */
import { isatty } from "node:tty";
import type { Report } from "../../../kernel/report.ts";
import { jsonObject } from "./objects.ts";
import { createOutput } from "./output.ts";
import { drawFetching, screenNow } from "./picture.ts";
import { shareOf } from "./sentences.ts";
import type { Voice } from "./voice.ts";
import { formatPart } from "./text.ts";

const STDERR = 2;

export type FetchProgress = {
  report(report: Report): void;
  /** Erases the progress line from the terminal. */
  end(): void;
};

export function createFetchProgress(json: boolean, voice: Voice): FetchProgress {
  const stderr = createOutput(STDERR);
  const drawable = !json && isatty(STDERR) && process.env["TERM"] !== "dumb";
  let toldAt = performance.now();
  let shown = false;
  return {
    report(report) {
      if (report.type !== "fetching") return;
      const { path, bytes, bytesTotal } = report;
      if (drawable) {
        stderr.write(`\r${drawFetching(report, screenNow())}\u001b[K`);
        shown = true;
        return;
      }
      if (performance.now() - toldAt < voice.progressMs) return;
      toldAt = performance.now();
      const share = shareOf(bytes, bytesTotal);
      voice.note(
        `Progress of ${path}: ${share}% (${formatPart(bytes, bytesTotal)})`,
        jsonObject("progress of get", { path, bytes, bytes_total: bytesTotal }),
      );
    },
    end() {
      if (shown) stderr.write("\r\u001b[K");
      shown = false;
    },
  };
}
