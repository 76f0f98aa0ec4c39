/** The progress display of the concise format: a bar for each upload, the state of its servers, and the reasons for a wait. */
import type { OutstandingServer } from "../../../../kernel/boundary/upload-events.ts";
import type { UploadStatus } from "../../../client/report/upload-state.ts";
import { drawScan, drawUploads, truncateToWidth, type Screen } from "../plain/progress-view.ts";
import { UPLOAD_IN_PROGRESS } from "../plain/messages.ts";
import { compareNames, groupBy } from "../../../client/report/format.ts";
import { describeMissingServer, withSubject } from "../../../client/report/server-state.ts";
import { serverNamesOf } from "../../../client/report/server-names.ts";
import { adviseFewerServers } from "./upload-summary.ts";
import type { ReportOf } from "../../../client/report/report-types.ts";
import { formatBytes } from "../../../client/report/text-formatting.ts";
import { wrapText } from "../../args/wrap-text.ts";

const WAIT_REASONS_MAX = 4;
const HOOK_FAILURES: readonly string[] = ["after_failed", "check_rejected"];

export function drawProgress(
  scans: readonly ReportOf<"scan">[],
  uploads: readonly UploadStatus[],
  screen: Screen,
  nowMs: number,
): readonly string[] {
  if (scans.length > 0) return scans.slice(0, screen.rows - 1).map((scan) => drawScan(scan, screen));
  const bars = drawUploads(uploads, screen, (upload) => serverNamesOf(upload).of);
  const reasons = uploads
    .filter(({ finished }) => finished === null)
    .flatMap((upload) => describeWait(upload, nowMs));
  const freeRows = Math.max(0, screen.rows - 1 - bars.length);
  const shown = [...new Set(reasons)].slice(0, WAIT_REASONS_MAX);
  // Each reason gets an equal share of the rows, so that a long one hides no other.
  const share = Math.max(1, Math.floor(freeRows / shown.length));
  const lines = shown.flatMap((reason) => {
    const wrapped = wrapText(reason, screen.columns - 3);
    return [...wrapped.slice(0, share - 1), wrapped.slice(share - 1).join(" ")].filter(Boolean);
  });
  return [...bars, ...lines.slice(0, freeRows).map((line) => truncateToWidth(`  ${line}`, screen.columns))];
}

/** Returns the progress for a log, in which a bar that is never redrawn has no use. */
export function describeProgress(
  label: string,
  upload: UploadStatus,
  hasAmount: boolean,
  screen: Screen,
  nowMs: number,
): readonly string[] {
  const [, servers = "", ...reasons] = drawProgress([], [upload], { ...screen, color: false }, nowMs);
  const amount =
    hasAmount && upload.held !== null
      ? `${upload.held}% on the servers, ${formatBytes(upload.sentBytes)} sent; `
      : "";
  return servers === "" ? reasons : [`${label}: ${amount}${servers.trim()}`, ...reasons];
}

/**
 * Explains why an upload is stuck. Ordinary waits are omitted, because the line below the progress bar already shows
 * them.
 */
function describeWait(upload: UploadStatus, nowMs: number): readonly string[] {
  const names = serverNamesOf(upload);
  const isStuck = ({ refusal, cause, problems }: OutstandingServer): boolean =>
    refusal === null && (cause === "unreachable" || cause === "no_source" || problems.length > 0);
  const stuck = groupBy(upload.missing.map(withoutHookFailures).filter(isStuck), (server) =>
    describeMissingServer(server, names, nowMs, upload.diagnostics),
  );
  const isQueued = upload.accepted.length === 0 && [...upload.rejected.values()].includes(UPLOAD_IN_PROGRESS);
  return [
    ...(isQueued ? ["Waiting for another upload to this path to finish."] : []),
    ...[...stuck]
      .map(([state, servers]) => `Waiting for ${names.list(servers)}: ${withSubject(state, servers.length)}`)
      .toSorted(compareNames),
    ...adviseFewerServers(upload),
  ];
}

/** A hook's earlier failure delays nothing, and the upload may be its remedy. The summary reports a new one. */
function withoutHookFailures(server: OutstandingServer): OutstandingServer {
  return { ...server, problems: server.problems.filter(({ code }) => !HOOK_FAILURES.includes(code)) };
}
