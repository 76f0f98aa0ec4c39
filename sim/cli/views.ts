/** Displays a single run as a text sequence diagram (`--diagram`) or as an HTML report (`--html FILE`). */
import { basename } from "node:path";
import type { Finding } from "../check/check.ts";
import { diagramOf } from "../view/diagram.ts";
import { optional, say } from "./command.ts";
import { findingOf } from "./findings.ts";
import { asText } from "./options.ts";
import { writePage } from "./page.ts";
import type { Of } from "./work.ts";

export const HTML = {
  "--html": optional("FILE", asText, "write a single run as an interactive HTML report"),
};

type Views = {
  readonly diagram?: boolean;
  readonly html: string | null;
  readonly mutant: string | null;
  readonly cast: string | null;
};

const COLUMNS = 80; // diagram width if stdout is not a terminal
const COLUMNS_MIN = 40;

/** Repeats the run with recording enabled, and outputs the requested views. Returns null if none was requested. */
export async function showViews(
  { diagram = false, html, mutant, cast }: Views,
  of: Of,
  name: string,
): Promise<Finding | null> {
  if (!diagram && html === null) return null;
  const finding = await findingOf({ mutant, cast }, { of, record: html === null ? "events" : "all" });
  const { recording, digest } = finding;
  if (recording?.digest !== digest)
    throw new Error(`recording the run changed its digest from ${digest} to ${recording?.digest}`);
  if (diagram) say(diagramOf(recording, Math.max(COLUMNS_MIN, process.stdout.columns ?? COLUMNS)).join("\n"));
  // Use only the file's base name, because its directory means nothing to a reader of the report.
  if (html !== null) await writePage(html, { name: basename(name), recording, digest, mutant, cast });
  return finding;
}
