/** Formats the warning that a source directory changed during its scan and is being scanned again. */
import { join } from "node:path";
import type { UploaderReport } from "../../../../kernel/boundary/upload-events.ts";
import { quoted } from "../text-formatting.ts";

export function formatRescanWarning({
  source,
  file,
  attempt,
  attempts,
}: Extract<UploaderReport, { type: "rescan" }>): string {
  const changedPath = file === "/" ? source : join(source, file);
  return `${quoted(changedPath)} changed while the source was read; scanning again (attempt ${attempt} of ${attempts})`;
}
