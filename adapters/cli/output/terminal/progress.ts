/** The progress display of the concise format: a bar for each upload, the state of its servers, and the reasons for a wait. */
import type { Missing, Report } from "../../../../kernel/report.ts";
import type { UploadFacts } from "../facts.ts";
import { drawScan, drawUploads, fit, type Screen } from "../picture.ts";
import { ARRIVES } from "../sentences.ts";
import { compareNames, groupBy } from "./format.ts";
import { describeMissing } from "./server-state.ts";
import { adviseFewerServers, namesIn } from "./upload-summary.ts";

const WAIT_REASONS_MAX = 4;

export type Scan = Extract<Report, { type: "scan" }>;

export function drawProgress(
  scans: readonly Scan[],
  uploads: readonly UploadFacts[],
  screen: Screen,
  nowMs: number,
): readonly string[] {
  if (scans.length > 0) return scans.slice(0, screen.rows - 1).map((scan) => drawScan(scan, screen));
  const bars = drawUploads(uploads, screen, (upload) => {
    const names = namesIn(upload);
    return (server) => names.of(server);
  });
  const reasons = uploads
    .filter(({ finished }) => finished === null)
    .flatMap((upload) => describeWait(upload, nowMs));
  const freeRows = Math.max(0, Math.min(WAIT_REASONS_MAX, screen.rows - 1 - bars.length));
  return [
    ...bars,
    ...[...new Set(reasons)].slice(0, freeRows).map((line) => fit(`  ${line}`, screen.columns)),
  ];
}

/**
 * Explains why an upload is stuck. Ordinary waits are omitted, because the line below the progress bar already shows
 * them.
 */
function describeWait(upload: UploadFacts, nowMs: number): readonly string[] {
  const names = namesIn(upload);
  const isStuck = ({ refusal, cause, problems }: Missing): boolean =>
    refusal === null && (cause === "unreachable" || cause === "no_source" || problems.length > 0);
  const stuck = groupBy(upload.missing.filter(isStuck), (server) => describeMissing(server, names, nowMs));
  const isQueued = upload.accepted.length === 0 && [...upload.rejected.values()].includes(ARRIVES);
  return [
    ...(isQueued ? ["Waiting for another upload to this path to finish."] : []),
    ...[...stuck]
      .map(([state, servers]) => `Waiting for ${names.list(servers)}: ${state}`)
      .toSorted(compareNames),
    ...adviseFewerServers(upload),
  ];
}
