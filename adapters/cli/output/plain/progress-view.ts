/**
 * Renders progress bars and server states as lines that fit the terminal's width. The rendering depends only on the
 * upload state and the screen size.
 */
import { type ServerName, WAIT_CAUSES } from "../../../../kernel/boundary/upload-events.ts";
import { holderCount } from "../../../../kernel/client/outcome/upload-record.ts";
import { serverAt } from "../../../../kernel/client/outcome/server-identity.ts";
import type { UploadStatus } from "../../../client/report/upload-state.ts";
import { percentComplete } from "./messages.ts";
import { formatServerName } from "../../../client/report/notices/server-descriptions.ts";
import {
  formatBytes,
  formatClock,
  formatByteProgress,
  printable,
  displayWidthOf,
} from "../../../client/report/text-formatting.ts";
import { WAIT_CAUSE_LABELS } from "../../../client/report/notices/waiting-messages.ts";
import { formatUploadName } from "../../../client/report/notices/upload-messages.ts";
import type { ReportOf } from "../../../client/report/report-types.ts";

export type Screen = { readonly columns: number; readonly rows: number; readonly color: boolean };

const BAR_COLUMNS_MAX = 30;
const BAR_COLUMNS_MIN = 8;
const INTERIM_LABEL = "first step of retain";
export const GREEN = 32;
export const YELLOW = 33;
export const RED = 31;

type ByteProgress = Pick<UploadStatus, "bytes" | "bytesTotal">;
type ServerNamer = (server: ServerName) => string;

/**
 * Renders two lines for each running upload: a progress bar and the server states. Uploads that do not fit on the
 * screen are only counted.
 */
export function drawUploads(
  uploads: readonly UploadStatus[],
  screen: Screen,
  namerFor: (upload: UploadStatus) => ServerNamer = () => formatServerName,
): readonly string[] {
  const outstanding = uploads.filter(({ finished }) => finished === null);
  const capacity = Math.max(1, Math.floor((screen.rows - 2) / 2));
  const visible = outstanding.slice(0, capacity);
  const more = outstanding.length - visible.length;
  return [
    ...visible.flatMap((upload) => [drawBar(upload, screen), drawHosts(upload, screen, namerFor(upload))]),
    ...(more === 0 ? [] : [truncateToWidth(`and ${more} more uploads`, screen.columns)]),
  ];
}

export function drawScan(scan: ReportOf<"scan">, screen: Screen): string {
  const { source, bytesPerSecond, remainingMs = 0 } = scan;
  const speed =
    bytesPerSecond === undefined ? "" : ` ${formatBytes(bytesPerSecond)}/s ${formatClock(remainingMs)}`;
  return drawBytes(`Indexing ${printable(source)}`, scan, screen, speed);
}

export function drawDownload(download: ReportOf<"fetching">, screen: Screen): string {
  return drawBytes(printable(download.path), download, screen);
}

/** Returns the current size and colour support of the terminal on stderr. */
export function currentScreen(): Screen {
  const { columns, rows } = process.stderr;
  const noColor = process.env["NO_COLOR"] ?? "";
  return {
    columns: columns > 0 ? columns : 80,
    rows: rows > 0 ? rows : 24,
    color: process.stderr.isTTY && noColor === "" && process.env["TERM"] !== "dumb",
  };
}

function drawBar(upload: UploadStatus, screen: Screen): string {
  const { bytes, sentBytes, bytesPerSecond, remainingMs } = upload;
  // Until the servers request blocks, the size of the image says nothing about the size of the upload.
  const held = percentOnServers(upload) ?? (bytes === 0 ? 0 : null);
  // The uploader measures its rate before compression. Beside the bytes sent, show the rate after compression.
  const shownRate =
    held === null ? bytesPerSecond : Math.floor((bytesPerSecond * sentBytes) / Math.max(1, bytes));
  const rate = shownRate > 0 && !upload.safe ? ` ${formatBytes(shownRate)}/s` : "";
  const remaining = remainingMs === null || held === 100 ? "" : ` ${formatClock(remainingMs)}`;
  if (held === null) return drawBytes(formatUploadName(upload), upload, screen, rate + remaining);
  const numbers = `${held}% on the servers, ${formatBytes(sentBytes)} sent${rate}${remaining}`;
  return drawLine(formatUploadName(upload), held, 100, numbers, screen);
}

/** Receipts arrive between progress reports, and show that servers have the image even if nothing had to be sent. */
function percentOnServers(upload: UploadStatus): number | null {
  const { held, missing, waitingFor } = upload;
  const live = holderCount(upload);
  if (live === 0) return held;
  const pending =
    missing.length === 0
      ? waitingFor
      : missing.filter(
          ({ refusal, cause, isUnlisted }) =>
            refusal === null && cause !== "unreachable" && isUnlisted !== true,
        );
  return Math.max(held ?? 0, Math.floor((100 * live) / (live + pending.length)));
}

function drawBytes(name: string, { bytes, bytesTotal }: ByteProgress, screen: Screen, suffix = ""): string {
  const amount = `${percentComplete(bytes, bytesTotal)}% ${formatByteProgress(bytes, bytesTotal)}`;
  return drawLine(name, bytes, bytesTotal, amount + suffix, screen);
}

/**
 * Renders a name, a progress bar and figures. On a narrow terminal the name is truncated first, then the bar is
 * dropped.
 */
function drawLine(name: string, bytes: number, total: number, numbers: string, screen: Screen): string {
  const columns = screen.columns - 1; // Some terminals wrap when the last column is written.
  const left = columns - displayWidthOf(numbers) - 2;
  const bar = Math.min(BAR_COLUMNS_MAX, Math.floor(left / 2) - 2);
  if (bar < BAR_COLUMNS_MIN) return truncateToWidth(`${numbers} ${name}`, screen.columns);
  const full = Math.floor((percentComplete(bytes, total) * bar) / 100);
  const barText = `[${colourise("#".repeat(full), GREEN, screen)}${"-".repeat(bar - full)}]`;
  return `${truncateToWidth(name, left - bar - 1)} ${barText} ${numbers}`;
}

type ServerGroup = { readonly label: string; readonly names: readonly string[]; readonly color: number };

function drawHosts(upload: UploadStatus, screen: Screen, name: ServerNamer): string {
  const { holders, received, unconfirmed, isInterim } = upload;
  const failed = holders.filter(({ machine }) => upload.hooks.get(machine ?? "")?.after === "failed");
  const live = holders.filter(({ machine }) =>
    [...unconfirmed, ...failed].every((each) => each.machine !== machine),
  );
  const groups: readonly ServerGroup[] = [
    { label: "live", names: holders.length === 0 ? received : live.map(name), color: GREEN },
    { label: "hook failed", names: failed.map(name), color: RED },
    ...waitingGroups(upload, name),
    { label: "aborted", names: [...upload.aborted.keys()], color: RED },
    { label: "rejected", names: [...upload.rejected.keys()].map(serverAt).map(name), color: RED },
  ];
  const filled = groups.filter(({ names }) => names.length > 0);
  if (filled.length === 0) {
    const phase = isInterim ? INTERIM_LABEL : "connecting";
    const status = upload.accepted.length > 0 ? `accepted by ${upload.accepted.join(", ")}` : phase;
    return truncateToWidth(`  ${status}`, screen.columns);
  }
  // The bar starts again for the second step, so the first is named unless the servers need the space.
  const parts = isInterim && screen.columns >= 3 * INTERIM_LABEL.length ? [INTERIM_LABEL] : [];
  let freeColumns = screen.columns - 3 - parts.length * (INTERIM_LABEL.length + 2);
  for (const [at, { label, names, color }] of filled.entries()) {
    // Reserve columns for the server counts of the remaining groups on this line. Showing that a server is unreachable
    // matters more than fitting in one more name.
    const reservedColumns = filled
      .slice(at + 1)
      .reduce((sum, each) => sum + displayWidthOf(`; ${each.label}: ${each.names.length}`), 0);
    const text =
      formatGroup(label, names, freeColumns - reservedColumns) ?? formatGroup(label, names, freeColumns);
    if (text === null) break;
    parts.push(colourise(text, color, screen));
    freeColumns -= displayWidthOf(text) + 2;
  }
  return parts.length === 0 ? "" : `  ${parts.join("; ")}`;
}

/**
 * Groups the outstanding servers by the cause of the wait. Before the first progress report, only their names are
 * known.
 */
function waitingGroups(
  { missing, unconfirmed, waitingFor }: UploadStatus,
  name: ServerNamer,
): readonly ServerGroup[] {
  const outstanding = [...missing.filter(({ refusal }) => refusal === null), ...unconfirmed];
  return WAIT_CAUSES.map((cause) => ({
    label: WAIT_CAUSE_LABELS[cause],
    names:
      cause === "pending" && missing.length === 0
        ? waitingFor
        : outstanding.filter((server) => (server.cause ?? "pending") === cause).map(name),
    color: cause === "unreachable" ? RED : YELLOW,
  }));
}

/**
 * Lists as many names as fit in the width, followed by a count of the rest. Returns null if not even the count fits.
 */
function formatGroup(label: string, names: readonly string[], width: number): string | null {
  let best: string | null = null;
  for (let count = 0; count <= names.length; count++) {
    const left = names.length - count;
    const list = names.slice(0, count).map(printable).join(", ");
    const more = left === 0 ? "" : count === 0 ? String(names.length) : ` and ${left} more`;
    const text = `${label}: ${list}${more}`;
    if (displayWidthOf(text) > width) break;
    best = text;
  }
  return best;
}

export function colourise(text: string, color: number, screen: Screen): string {
  return screen.color && text !== "" ? `\u001b[${color}m${text}\u001b[39m` : text;
}

/** Truncates text to fewer than `columns` terminal columns, marking the cut with a tilde. */
export function truncateToWidth(text: string, columns: number): string {
  if (displayWidthOf(text) < columns) return text;
  let out = "";
  let width = 1;
  for (const character of text) {
    width += displayWidthOf(character);
    if (width >= columns) break;
    out += character;
  }
  return `${out}~`;
}
