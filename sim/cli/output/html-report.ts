/**
 * Writes a run as a self-contained HTML report. The report embeds the kernel and the simulator, so it needs no server
 * or network.
 */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { gzipSync } from "node:zlib";
import { currentBuild } from "../current-build.ts";
import type { ReportPayload } from "../../reports/recording/report-payload.ts";
import type { RunRecording } from "../../reports/recording/run-recording.ts";
import { readMutant } from "../mutation/mutant-file.ts";
import type { PlugIns } from "../options.ts";
import { bundleToText } from "../workers/bundle.ts";
import { writeUserFile } from "../user-files.ts";

export type HtmlReportInput = PlugIns & {
  readonly name: string;
  readonly recording: RunRecording;
  /**
   * The trace hash of this run when it was executed without recording. A rerun in the browser is checked against it.
   */
  readonly digest: string;
  readonly mutant: string | null;
};

const REPORT_BYTES_MAX = 5_000_000;
const SIMULATOR_ENTRY = new URL("../../reports/html/simulator-worker.ts", import.meta.url);
const REPORT_ENTRY = new URL("../../reports/html/main.ts", import.meta.url);
const STYLESHEET = new URL("../../reports/html/page.css", import.meta.url);
const BROWSER_BUILD_OPTIONS = { format: "iife", platform: "browser", minify: true } as const;

/** Writes the HTML report to `file`. Throws `SimUsageError` if the file cannot be written. */
export async function writeHtmlReport(file: string, page: HtmlReportInput): Promise<void> {
  const text = await buildHtmlReport(page);
  await writeUserFile(file, text);
  process.stderr.write(
    `wrote ${file} (${Math.ceil(Buffer.byteLength(text) / 1000)} kB); open it in a browser\n`,
  );
}

/**
 * Builds the HTML report. If it would be too large, omits the host states and disk contents, which the browser can
 * recompute.
 */
async function buildHtmlReport(input: HtmlReportInput): Promise<string> {
  const { name, recording, digest, cast = null, invariant = null } = input;
  const bug = input.mutant === null ? null : readMutant(input.mutant);
  const mutant = bug && { name: bug.name, file: bug.file, before: bug.before, after: bug.after };
  const [simulator, script, style] = await Promise.all([
    bundleToText(SIMULATOR_ENTRY, bug, BROWSER_BUILD_OPTIONS, { cast, invariant }),
    bundleToText(REPORT_ENTRY, null, BROWSER_BUILD_OPTIONS),
    readFile(STYLESHEET, "utf8"),
  ]);
  const embedded: ReportPayload = { recording, name, build: currentBuild(), digest, mutant };
  const fullHtml = renderDocument(embedded, { simulator, script, style });
  if (fullHtml.length < REPORT_BYTES_MAX) return fullHtml;
  const withoutStates = { ...embedded, recording: { ...recording, states: {}, disks: {}, whole: false } };
  const smaller = renderDocument(withoutStates, { simulator, script, style });
  if (smaller.length < REPORT_BYTES_MAX) return smaller;
  throw new Error(
    `the report for ${recording.steps} events would be ${smaller.length} bytes: shrink the script first`,
  );
}

type ReportAssets = { readonly simulator: string; readonly script: string; readonly style: string };

/**
 * Renders the HTML document. Data from the run is embedded only as compressed base64, so it cannot be interpreted as
 * markup.
 */
function renderDocument(embedded: ReportPayload, { simulator, script, style }: ReportAssets): string {
  // The Content Security Policy allows only our own script and stylesheet, by hash, and forbids network requests.
  const policy = [
    "default-src 'none'",
    `script-src '${cspHash(script)}' blob:`,
    `style-src '${cspHash(style)}'`,
    "worker-src blob:",
    "base-uri 'none'",
    "form-action 'none'",
  ].join("; ");
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="${policy}">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Ciruela, simulated</title>
<style>${style}</style>
<body>
<p>Unpacking the run&hellip;</p>
<noscript>This page is a program: it needs JavaScript.</noscript>
<script type="text/plain" id="recording">${gzipBase64(JSON.stringify(embedded))}</script>
<script type="text/plain" id="simulator">${gzipBase64(simulator)}</script>
<script>${script}</script>
</body>
</html>
`;
}

function gzipBase64(text: string): string {
  return gzipSync(text, { level: 9 }).toString("base64");
}

function cspHash(text: string): string {
  return `sha256-${createHash("sha256").update(text).digest("base64")}`;
}
