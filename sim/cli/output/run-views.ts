/** Displays a single run as a text sequence diagram (`--diagram`) or as an HTML report (`--html FILE`). */
import { basename } from "node:path";
import type { RunReport } from "../../runner/checking/check-script.ts";
import { drawTextDiagram } from "../../reports/trace/text-diagram.ts";
import { optional, printLine } from "../command-spec.ts";
import { runTask } from "../workers/task-runner.ts";
import { asText, type PlugIns } from "../options.ts";
import { writeHtmlReport } from "./html-report.ts";
import type { RunInput } from "../workers/workload.ts";

export const HTML_OPTION = {
  "--html": optional("FILE", asText, "write a single run as an interactive HTML report"),
};

type ViewOptions = PlugIns & {
  readonly diagram?: boolean;
  readonly html: string | null;
  readonly mutant: string | null;
};

const DEFAULT_COLUMNS = 80; // diagram width if stdout is not a terminal
const COLUMNS_MIN = 40;

/** Repeats the run with recording enabled, and outputs the requested views. Returns null if none was requested. */
export async function showViews(
  { diagram = false, html, mutant, cast = null, invariant = null }: ViewOptions,
  of: RunInput,
  name: string,
): Promise<RunReport | null> {
  if (!diagram && html === null) return null;
  // Without `--diagram`, an earlier run has printed the output of a plug-in.
  const report = await runTask(
    { mutant, cast, invariant },
    { of, record: html === null ? "events" : "all", console: diagram ? "stdout" : "nowhere" },
  );
  const { recording, digest } = report;
  if (recording?.digest !== digest)
    throw new Error(`recording the run changed its digest from ${digest} to ${recording?.digest}`);
  if (diagram)
    printLine(
      drawTextDiagram(recording, Math.max(COLUMNS_MIN, process.stdout.columns ?? DEFAULT_COLUMNS)).join("\n"),
    );
  // Use only the file's base name, because its directory means nothing to a reader of the report.
  if (html !== null)
    await writeHtmlReport(html, { name: basename(name), recording, digest, mutant, cast, invariant });
  return report;
}
