/**
 * Renders progress bars and server states as lines that fit the terminal's width. The rendering depends only on the
 * upload state and the screen size.
 */
import type { Address } from "../../../kernel/ids.ts";
import { type Report, type ServerName, WAIT_CAUSES } from "../../../kernel/report.ts";
import type { UploadFacts } from "./facts.ts";
import { nameOf, shareOf } from "./sentences.ts";
import { nameOfServer } from "./servers.ts";
import { formatBytes, formatClock, formatPart, printable, widthOf } from "./text.ts";
import { CAUSE_LABELS } from "./waiting.ts";

export type Screen = { readonly columns: number; readonly rows: number; readonly color: boolean };

const BAR_MAX = 30;
const BAR_MIN = 8;
export const GREEN = 32;
export const YELLOW = 33;
export const RED = 31;

type ServerNamer = (server: ServerName) => string;

/**
 * Renders two lines for each running upload: a progress bar and the server states. Uploads that do not fit on the
 * screen are only counted.
 */
export function drawUploads(
  uploads: readonly UploadFacts[],
  screen: Screen,
  namerFor: (upload: UploadFacts) => ServerNamer = () => nameOfServer,
): readonly string[] {
  const open = uploads.filter(({ finished }) => finished === null);
  const room = Math.max(1, Math.floor((screen.rows - 2) / 2));
  const shown = open.slice(0, room);
  const more = open.length - shown.length;
  return [
    ...shown.flatMap((upload) => [drawBar(upload, screen), drawHosts(upload, screen, namerFor(upload))]),
    ...(more === 0 ? [] : [fit(`and ${more} more uploads`, screen.columns)]),
  ];
}

export function drawScan(scan: Extract<Report, { type: "scan" }>, screen: Screen): string {
  const { source, bytes, bytesTotal } = scan;
  return drawLine(`Indexing ${printable(source)}`, bytes, bytesTotal, amountOf(bytes, bytesTotal), screen);
}

export function drawFetching(
  { path, bytes, bytesTotal }: Extract<Report, { type: "fetching" }>,
  screen: Screen,
): string {
  return drawLine(printable(path), bytes, bytesTotal, amountOf(bytes, bytesTotal), screen);
}

/** Returns the current size and colour support of the terminal on stderr. */
export function screenNow(): Screen {
  const { columns, rows } = process.stderr;
  const noColor = process.env["NO_COLOR"] ?? "";
  return {
    columns: columns > 0 ? columns : 80,
    rows: rows > 0 ? rows : 24,
    color: noColor === "" && process.env["TERM"] !== "dumb",
  };
}

function drawBar(upload: UploadFacts, screen: Screen): string {
  const { bytes, bytesTotal, held, bytesPerSecond, remainingMs } = upload;
  const rate = bytesPerSecond > 0 ? ` ${formatBytes(bytesPerSecond)}/s` : "";
  const rest = remainingMs === null ? "" : ` ${formatClock(remainingMs)}`;
  if (held === null)
    return drawLine(nameOf(upload), bytes, bytesTotal, amountOf(bytes, bytesTotal) + rate + rest, screen);
  const numbers = `${held}% on the servers, ${formatBytes(bytes)} sent${rate}${rest}`;
  return drawLine(nameOf(upload), held, 100, numbers, screen);
}

function amountOf(bytes: number, total: number): string {
  return `${shareOf(bytes, total)}% ${formatPart(bytes, total)}`;
}

/**
 * Renders a name, a progress bar and figures. On a narrow terminal the name is truncated first, then the bar is
 * dropped.
 */
function drawLine(name: string, bytes: number, total: number, numbers: string, screen: Screen): string {
  const columns = screen.columns - 1; // Some terminals wrap when the last column is written.
  const left = columns - widthOf(numbers) - 2;
  const bar = Math.min(BAR_MAX, Math.floor(left / 2) - 2);
  if (bar < BAR_MIN) return fit(`${numbers} ${name}`, screen.columns);
  const full = Math.floor((shareOf(bytes, total) * bar) / 100);
  const picture = `[${paint("#".repeat(full), GREEN, screen)}${"-".repeat(bar - full)}]`;
  return `${fit(name, left - bar - 1)} ${picture} ${numbers}`;
}

type Group = { readonly label: string; readonly names: readonly string[]; readonly color: number };

function drawHosts(upload: UploadFacts, screen: Screen, name: ServerNamer): string {
  const { holders, received } = upload;
  const groups: readonly Group[] = [
    { label: "live", names: holders.length === 0 ? received : holders.map(name), color: GREEN },
    ...waitingGroups(upload, name),
    { label: "aborted", names: [...upload.aborted.keys()], color: RED },
    { label: "rejected", names: rejectingServers(upload).map(name), color: RED },
  ];
  const filled = groups.filter(({ names }) => names.length > 0);
  if (filled.length === 0) {
    const said = upload.accepted.length > 0 ? `accepted by ${upload.accepted.join(", ")}` : "connecting";
    return fit(`  ${said}`, screen.columns);
  }
  let room = screen.columns - 3;
  const parts: string[] = [];
  for (const [at, { label: about, names, color }] of filled.entries()) {
    // Reserve space for the counts of later groups, because an unreachable server matters more than another server's
    // name.
    const later = filled
      .slice(at + 1)
      .reduce((sum, each) => sum + widthOf(`; ${each.label}: ${each.names.length}`), 0);
    const text = groupText(about, names, room - later) ?? groupText(about, names, room);
    if (text === null) break;
    parts.push(paint(text, color, screen));
    room -= widthOf(text) + 2;
  }
  return parts.length === 0 ? "" : `  ${parts.join("; ")}`;
}

function rejectingServers({ rejected }: UploadFacts): readonly ServerName[] {
  return [...rejected.keys()].map((address) => ({
    machine: null,
    address: address as Address,
    hostname: null,
  }));
}

/**
 * Groups the outstanding servers by the cause of the wait. Before the first progress report, only their names are
 * known.
 */
function waitingGroups(
  { missing, unconfirmed, waitingFor }: UploadFacts,
  name: ServerNamer,
): readonly Group[] {
  const open = [...missing.filter(({ refusal }) => refusal === null), ...unconfirmed];
  return WAIT_CAUSES.map((cause) => ({
    label: CAUSE_LABELS[cause],
    names:
      cause === "pending" && missing.length === 0
        ? waitingFor
        : open.filter((server) => (server.cause ?? "pending") === cause).map(name),
    color: cause === "unreachable" ? RED : YELLOW,
  }));
}

/**
 * Lists as many names as fit in the width, followed by a count of the rest. Returns null if not even the count fits.
 */
function groupText(about: string, names: readonly string[], room: number): string | null {
  let best: string | null = null;
  for (let count = 0; count <= names.length; count++) {
    const left = names.length - count;
    const list = names.slice(0, count).map(printable).join(", ");
    const more = left === 0 ? "" : count === 0 ? String(names.length) : ` and ${left} more`;
    const text = `${about}: ${list}${more}`;
    if (widthOf(text) > room) break;
    best = text;
  }
  return best;
}

export function paint(text: string, color: number, screen: Screen): string {
  return screen.color && text !== "" ? `\u001b[${color}m${text}\u001b[39m` : text;
}

/** Truncates text to fewer than `columns` terminal columns, marking the cut with a tilde. */
export function fit(text: string, columns: number): string {
  if (widthOf(text) < columns) return text;
  let out = "";
  let width = 1;
  for (const character of text) {
    width += widthOf(character);
    if (width >= columns) break;
    out += character;
  }
  return `${out}~`;
}
