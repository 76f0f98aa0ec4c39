/**
 * Writes a run as a self-contained HTML report. The report embeds the kernel and the simulator, so it needs no server
 * or network.
 */
import { createHash } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { gzipSync } from "node:zlib";
import type { Embedded } from "../view/embedded.ts";
import type { Recording } from "../view/recording.ts";
import { Usage } from "./command.ts";
import { type Mutant, readMutant } from "./mutant.ts";
import { bundled } from "./pack.ts";

export type PageOf = {
  readonly name: string;
  readonly recording: Recording;
  /** The digest of the same run without recording, against which a rerun can be checked. */
  readonly digest: string;
  readonly mutant: string | null;
  /** Path of the custom protocol that was run instead of the kernel, if any. */
  readonly cast?: string | null;
};

const PAGE_BYTES_MAX = 5_000_000;
const SIMULATOR = new URL("../page/runner.ts", import.meta.url);
const PAGE = new URL("../page/page.ts", import.meta.url);
const STYLE = new URL("../page/page.css", import.meta.url);
const BROWSER = { format: "iife", platform: "browser", minify: true } as const;

/** Writes the HTML report to `file`. Throws `Usage` if the file cannot be written. */
export async function writePage(file: string, page: PageOf): Promise<void> {
  const text = await pageOf(page);
  try {
    await writeFile(file, text);
  } catch (error) {
    throw new Usage(`${file} cannot be written: ${error instanceof Error ? error.message : String(error)}`);
  }
  process.stderr.write(
    `wrote ${file} (${Math.ceil(Buffer.byteLength(text) / 1000)} kB); open it in a browser\n`,
  );
}

/**
 * Builds the HTML report. If it would be too large, omits the host states and disk contents, which the browser can
 * recompute.
 */
async function pageOf({ name, recording, digest, mutant, cast = null }: PageOf): Promise<string> {
  const bug = mutant === null ? null : shownOf(readMutant(mutant));
  const [simulator, script, style] = await Promise.all([
    bundled(SIMULATOR, bug, BROWSER, { cast }),
    bundled(PAGE, null, BROWSER),
    readFile(STYLE, "utf8"),
  ]);
  const embedded: Embedded = { recording, name, digest, mutant: bug };
  const whole = printPage(embedded, { simulator, script, style });
  if (whole.length < PAGE_BYTES_MAX) return whole;
  const thin = { ...embedded, recording: { ...recording, states: {}, disks: {}, whole: false } };
  const smaller = printPage(thin, { simulator, script, style });
  if (smaller.length < PAGE_BYTES_MAX) return smaller;
  throw new Error(
    `the report for ${recording.steps} events would be ${smaller.length} bytes: shrink the script first`,
  );
}

function shownOf({ name, file, before, after }: Mutant): Embedded["mutant"] {
  return { name, file, before, after };
}

type Parts = { readonly simulator: string; readonly script: string; readonly style: string };

/**
 * Renders the HTML document. Data from the run is embedded only as compressed base64, so it cannot be interpreted as
 * markup.
 */
function printPage(embedded: Embedded, { simulator, script, style }: Parts): string {
  // The Content Security Policy allows only our own script and stylesheet, by hash, and forbids network requests.
  const policy = [
    "default-src 'none'",
    `script-src '${hashOf(script)}' blob:`,
    `style-src '${hashOf(style)}'`,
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
<script type="text/plain" id="recording">${packed(JSON.stringify(embedded))}</script>
<script type="text/plain" id="simulator">${packed(simulator)}</script>
<script>${script}</script>
</body>
</html>
`;
}

function packed(text: string): string {
  return gzipSync(text, { level: 9 }).toString("base64");
}

function hashOf(text: string): string {
  return `sha256-${createHash("sha256").update(text).digest("base64")}`;
}
