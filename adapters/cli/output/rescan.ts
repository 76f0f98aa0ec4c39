/** Formats the warning that a source directory changed during its scan and is being scanned again. */
import { join } from "node:path";
import type { Report } from "../../../kernel/report.ts";
import { quoted } from "./text.ts";

export function rescanSentence({
  source,
  file,
  attempt,
  attempts,
}: Extract<Report, { type: "rescan" }>): string {
  const changed = file === "/" ? source : join(source, file);
  return `${quoted(changed)} changed while the source was read; scanning again (attempt ${attempt} of ${attempts})`;
}
