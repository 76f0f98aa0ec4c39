/**
 * Renders a terminal recording as an SVG image that loops. It uses only CSS animations, because GitHub runs no scripts in
 * images. A viewer that does not animate, or whose user prefers reduced motion, shows the final screen.
 */
import { type Cell, DEFAULT_COLOUR, type VisibleLine } from "./terminal.ts";

export const [RED, GREEN, YELLOW, CYAN, GREY, WHITE] = [31, 32, 33, 36, 90, 97];
const PALETTE = {
  [RED]: "#ff8a80",
  [GREEN]: "#7fdc8f",
  [YELLOW]: "#f0cb6b",
  [CYAN]: "#7fd1e6",
  [GREY]: "#9d94a6",
  [WHITE]: "#ffffff",
};
const CELL_WIDTH_PX = 8.4;
const ROW_HEIGHT_PX = 19;
const PADDING_PX = 16;
/** The loop starts this long before its end, so that a visitor first sees the whole session. */
const POSTER_MS = 5_000;

export type Recording = {
  readonly title: string;
  readonly columns: number;
  readonly durationMs: number;
  readonly lines: readonly VisibleLine[];
};

function escapeXml(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
}

function renderCells(cells: readonly Cell[]): string {
  const runs: { readonly colour: number; text: string }[] = [];
  for (const { character, colour } of cells) {
    const last = runs.at(-1);
    if (last?.colour === colour) last.text += character;
    else runs.push({ colour, text: character });
  }
  const spans = runs.map(({ colour, text }) =>
    colour === DEFAULT_COLOUR ? escapeXml(text) : `<tspan class="c${colour}">${escapeXml(text)}</tspan>`,
  );
  return spans.join("");
}

export function renderSvg({ title, columns, durationMs, lines: all }: Recording): string {
  const lines = all.filter(({ fromMs, untilMs }) => fromMs !== untilMs);
  const width = Math.ceil(columns * CELL_WIDTH_PX) + 2 * PADDING_PX;
  const height = (Math.max(...lines.map(({ row }) => row)) + 1) * ROW_HEIGHT_PX + 2 * PADDING_PX;
  const percent = (ms: number): string => `${Number(((100 * ms) / durationMs).toFixed(2))}%`;
  const keyframes = lines.map(({ fromMs, untilMs }, at) => {
    const end = untilMs === null ? "" : `${percent(untilMs)},to{opacity:0}`;
    return `@keyframes k${at}{0%{opacity:0}${percent(fromMs)}{opacity:1}${end}}`;
  });
  const texts = lines.map(({ row, cells, untilMs }, at) => {
    const y = PADDING_PX + row * ROW_HEIGHT_PX + 14;
    const hidden = untilMs === null ? "" : ' opacity="0"';
    return `<text x="${PADDING_PX}" y="${y}"${hidden} style="animation-name:k${at}">${renderCells(cells)}</text>`;
  });
  return `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" xml:space="preserve">
<title>${escapeXml(title)}</title>
<style>
text{font:14px ui-monospace,Menlo,Consolas,"DejaVu Sans Mono",monospace;fill:#ddd7e3;white-space:pre;animation:${Math.round(durationMs)}ms step-end ${Math.round(POSTER_MS - durationMs)}ms infinite}
@media (prefers-reduced-motion){text{animation:none!important}}
${Object.entries(PALETTE)
  .map(([code, colour]) => `.c${code}{fill:${colour}}`)
  .join("")}
${keyframes.join("\n")}
</style>
<rect width="${width}" height="${height}" rx="8" fill="#211a27"/>
${texts.join("\n")}
</svg>
`;
}
