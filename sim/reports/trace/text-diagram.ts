/**
 * Draws a run as a plain-text sequence diagram, with one lane per host, faults across all lanes, and the verdict at the
 * end.
 */
import { printRoundedTime } from "../../scenarios/script/script.ts";
import type { RunRecording } from "../recording/run-recording.ts";
import { chooseLanes, defaultDetailLevel, type DiagramRow, buildDiagramRows } from "./diagram-rows.ts";

const TIME_WIDTH = 10;
const LANE_WIDTH_MIN = 7;
const LANE_WIDTH_MAX = 24;
const OMITTED_HOSTS_LISTED_MAX = 6; // omitted hosts that are listed by name

/** Returns the lines of a run's sequence diagram. `width` is the maximum line width in columns, at least 40. */
export function drawTextDiagram(recording: RunRecording, width: number): readonly string[] {
  const rows = buildDiagramRows(recording, defaultDetailLevel(recording));
  const availableWidth = width - TIME_WIDTH;
  const lanes = chooseLanes(recording, rows, Math.max(1, Math.floor(availableWidth / LANE_WIDTH_MIN)));
  const laneWidth = Math.min(LANE_WIDTH_MAX, Math.floor(availableWidth / lanes.length));
  const columns = new Map(lanes.map((host, at) => [host, at * laneWidth + 1]));
  const header =
    " ".repeat(TIME_WIDTH) +
    lanes.map((host) => ` ${truncate(host, laneWidth - 2)}`.padEnd(laneWidth)).join("");
  const hidden = recording.hosts.filter((host) => !columns.has(host));
  const lines = rows.flatMap((row) => {
    const drawn = drawRow(row, columns, availableWidth);
    return drawn === null
      ? []
      : drawn.map((text, at) => (at === 0 ? printRoundedTime(row.time) : "").padStart(TIME_WIDTH - 1) + text);
  });
  const more = hidden.length === 0 ? [] : [`without ${listHosts(hidden)}`];
  return [header.trimEnd(), ...collapseRepeats(lines), ...more];
}

/** Draws the part of a row to the right of the time column. Returns null if none of the row's hosts has a lane. */
function drawRow(
  row: DiagramRow,
  columns: ReadonlyMap<string, number>,
  availableWidth: number,
): readonly string[] | null {
  const { kind, host, peer, text } = row;
  if (kind === "fault") return [` ! ${truncate(text, availableWidth - 2)}`];
  if (kind === "end") return wrapWords(text, availableWidth - 2).map((line) => ` # ${line}`);
  const at = host === null ? undefined : columns.get(host);
  const other = peer === null ? undefined : columns.get(peer);
  const line = drawLifelines(columns, availableWidth);
  if (kind === "mark" || kind === "local") {
    if (at === undefined) return null;
    write(line, at, `${kind === "mark" ? "\u25cf" : "\u00b7"} ${text}`);
    return [line.join("").trimEnd()];
  }
  const lost = kind === "lost";
  const [from, to] = lost ? [at, other] : [other, at];
  if (from === undefined || to === undefined || from === to) {
    const [column, arrow] =
      from === undefined ? [to, `\u2190 ${lost ? host : peer}`] : [from, `\u2192 ${lost ? peer : host}`];
    if (column === undefined) return null;
    write(line, column, `${lost ? "!" : "\u00b7"} ${arrow} ${text}`);
    return [line.join("").trimEnd()];
  }
  drawArrow(line, from, to, text, lost);
  return [line.join("").trimEnd()];
}

function drawLifelines(columns: ReadonlyMap<string, number>, availableWidth: number): string[] {
  const line = Array.from({ length: availableWidth }, () => " ");
  for (const at of columns.values()) if (at < availableWidth) line[at] = "\u2502";
  return line;
}

/** Draws an arrow between two lanes. The label goes inside the arrow if it fits, and to its right otherwise. */
function drawArrow(line: string[], from: number, to: number, text: string, lost: boolean): void {
  const [left, right] = [Math.min(from, to), Math.max(from, to)];
  for (let at = left + 1; at < right; at++) line[at] = "\u2500";
  const end = from < to ? right - 1 : left + 1;
  line[end] = lost ? "\u2717" : from < to ? "\u25b6" : "\u25c0";
  const inside = right - left - 3;
  if (text.length + 2 <= inside) {
    write(line, left + 1 + Math.floor((right - left - text.length - 2) / 2), ` ${text} `);
  } else {
    write(line, right + 1, ` ${text} `);
  }
}

function write(line: string[], at: number, text: string): void {
  const truncated = truncate(text, line.length - at);
  for (let position = 0; position < truncated.length; position++)
    line[at + position] = truncated[position] ?? " ";
}

function truncate(text: string, width: number): string {
  if (text.length <= width) return text;
  return width <= 1 ? text.slice(0, Math.max(0, width)) : `${text.slice(0, width - 1)}\u2026`;
}

function wrapWords(text: string, width: number): readonly string[] {
  const lines: string[] = [];
  for (const word of text.split(/\s+/)) {
    const last = lines.at(-1);
    if (last !== undefined && last.length + 1 + word.length <= width)
      lines[lines.length - 1] = `${last} ${word}`;
    else lines.push(truncate(word, width));
  }
  return lines;
}

/** Collapses consecutive lines that differ only in their time into one line and a repeat count. */
function collapseRepeats(lines: readonly string[]): readonly string[] {
  const out: string[] = [];
  let count = 1;
  for (const [position, line] of lines.entries()) {
    if (
      lines[position - 1]?.slice(TIME_WIDTH) === line.slice(TIME_WIDTH) &&
      line.slice(TIME_WIDTH).trim() !== ""
    ) {
      count += 1;
      continue;
    }
    if (count > 1) out.push(`${" ".repeat(TIME_WIDTH)}(${count} times)`);
    count = 1;
    out.push(line);
  }
  if (count > 1) out.push(`${" ".repeat(TIME_WIDTH)}(${count} times)`);
  return out;
}

function listHosts(hosts: readonly string[]): string {
  const more = hosts.length - OMITTED_HOSTS_LISTED_MAX;
  return more <= 0
    ? hosts.join(", ")
    : `${hosts.slice(0, OMITTED_HOSTS_LISTED_MAX).join(", ")} and ${more} more`;
}
