/**
 * Computes the pixel layout of a sequence diagram. Each row has its own horizontal band and a single label, truncated
 * to fit, so labels never overlap. Only the rows in the viewport are laid out.
 */
import type { DiagramRow } from "./diagram-rows.ts";

export const ROW_HEIGHT = 34;
export const TIME_WIDTH = 80;
/** Width in pixels of one character of the 12 px monospaced label font. */
export const CHAR_WIDTH = 7.25;
const LANE_WIDTH_MIN = 84;
const LABEL_HEIGHT = 16;
const LABEL_TOP = 2;
const ARROW_TOP = 24;
const MARK_TOP = 17;
const LABEL_GAP = 12; // gap between a lane and an adjacent label
const MARGIN = 8;

export type RowLayout = {
  readonly row: DiagramRow;
  /** Index of the row in the diagram. */
  readonly at: number;
  readonly top: number;
  readonly label: { readonly text: string } & Readonly<Record<"x" | "y" | "width" | "height", number>>;
  /**
   * The pixel coordinates of a message's arrow. If one of its hosts is not shown in the diagram, the arrow is a short
   * stub.
   */
  readonly arrow: { readonly from: number; readonly to: number; readonly y: number } | null;
  /** The dot that marks an event local to one host. */
  readonly dot: { readonly x: number; readonly y: number } | null;
};

/** Returns how many lanes (one column per host) fit into `width` pixels. */
export function lanesThatFit(width: number): number {
  return Math.max(2, Math.floor((width - TIME_WIDTH - MARGIN) / LANE_WIDTH_MIN));
}

/** Returns the x coordinate of the centre of each host's lane. */
export function laneCentres(lanes: readonly string[], width: number): ReadonlyMap<string, number> {
  const laneWidth = (width - TIME_WIDTH - MARGIN) / Math.max(1, lanes.length);
  return new Map(lanes.map((host, at) => [host, Math.round(TIME_WIDTH + laneWidth * (at + 0.5))]));
}

/** Lays out the diagram rows that are inside `window`, the viewport in pixels from the top of the first row. */
export function layOutRows(
  rows: readonly DiagramRow[],
  lanes: readonly string[],
  width: number,
  window: { readonly top: number; readonly height: number },
): readonly RowLayout[] {
  const centres = laneCentres(lanes, width);
  const first = Math.max(0, Math.floor(window.top / ROW_HEIGHT) - 1);
  const last = Math.min(rows.length, Math.ceil((window.top + window.height) / ROW_HEIGHT) + 1);
  return rows.slice(first, last).map((row, offset) => layOutRow(row, first + offset, centres, width));
}

/** Returns true if the row involves a host with a visible lane, or spans all lanes. */
export function isRowVisible({ kind, host, peer }: DiagramRow, lanes: ReadonlySet<string>): boolean {
  if (kind === "fault" || kind === "end") return true;
  return (host !== null && lanes.has(host)) || (peer !== null && lanes.has(peer));
}

function layOutRow(
  row: DiagramRow,
  at: number,
  centres: ReadonlyMap<string, number>,
  width: number,
): RowLayout {
  const top = at * ROW_HEIGHT;
  const { kind, host, peer } = row;
  const hostX = host === null ? undefined : centres.get(host);
  const peerX = peer === null ? undefined : centres.get(peer);
  const common = { row, at, top };
  if (kind === "fault" || kind === "end") {
    const label = fitLabel(row.text, TIME_WIDTH + LABEL_GAP, top + (ROW_HEIGHT - LABEL_HEIGHT) / 2, width);
    return { ...common, label, arrow: null, dot: null };
  }
  if (kind === "mark" || kind === "local") {
    const x = hostX ?? TIME_WIDTH;
    const y = top + MARK_TOP;
    const label = labelBesideLane(row.text, x, y - LABEL_HEIGHT / 2, width);
    return { ...common, label, arrow: null, dot: { x, y } };
  }
  const [from, to] = kind === "lost" ? [hostX, peerX] : [peerX, hostX];
  const anchorX = from ?? to ?? TIME_WIDTH;
  const [sender, receiver] = kind === "lost" ? [host, peer] : [peer, host];
  const text = `${from === undefined ? `${sender ?? "?"} \u2192 ` : ""}${row.text}${to === undefined ? ` \u2192 ${receiver ?? "?"}` : ""}`;
  const arrow = {
    from: from ?? stubEnd(anchorX, width),
    to: to ?? stubEnd(anchorX, width),
    y: top + ARROW_TOP,
  };
  const middle = (arrow.from + arrow.to) / 2;
  const labelWidth = Math.min(width - TIME_WIDTH - MARGIN, text.length * CHAR_WIDTH);
  const left = Math.min(Math.max(TIME_WIDTH, middle - labelWidth / 2), width - MARGIN - labelWidth);
  return { ...common, label: fitLabel(text, left, top + LABEL_TOP, width), arrow, dot: null };
}

/** Returns the x coordinate at which a message's arrow ends if the other host is not shown in the diagram. */
function stubEnd(from: number, width: number): number {
  return from + 60 < width ? from + 48 : from - 48;
}

/** Places a label to the right of a lane, or to the left if it does not fit and there is more space there. */
function labelBesideLane(text: string, lane: number, y: number, width: number): RowLayout["label"] {
  const textWidth = text.length * CHAR_WIDTH;
  const right = width - MARGIN - lane - LABEL_GAP;
  const left = lane - LABEL_GAP - TIME_WIDTH;
  if (textWidth <= right || right >= left) return fitLabel(text, lane + LABEL_GAP, y, width);
  const labelWidth = Math.min(textWidth, left);
  return fitLabel(text, lane - LABEL_GAP - labelWidth, y, lane - LABEL_GAP + MARGIN);
}

/** Truncates a label so that it and its margin do not cross the x coordinate `edge`. */
function fitLabel(text: string, x: number, y: number, edge: number): RowLayout["label"] {
  const maxChars = Math.max(1, Math.floor((edge - MARGIN - x + 0.5) / CHAR_WIDTH));
  const truncated = text.length <= maxChars ? text : `${text.slice(0, Math.max(0, maxChars - 1))}\u2026`;
  return { text: truncated, x, y, width: truncated.length * CHAR_WIDTH, height: LABEL_HEIGHT };
}
