/**
 * The interactive sequence diagram of the HTML report. It is virtualised: only the rows in the viewport exist in the
 * DOM.
 */
import { type FaultLane, computeFaultLanes } from "../trace/fault-lanes.ts";
import {
  type RowLayout,
  isRowVisible,
  laneCentres,
  lanesThatFit,
  layOutRows,
  ROW_HEIGHT,
  TIME_WIDTH,
} from "../trace/diagram-layout.ts";
import type { RunRecording } from "../recording/run-recording.ts";
import { DETAIL_LEVELS, type DetailLevel, type DiagramRow, chooseLanes } from "../trace/diagram-rows.ts";
import { formatSimTime } from "../trace/format.ts";
import { setChildren, h, s } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import type { ReportState, ReportStore } from "./store.ts";

const HEADER_HEIGHT = 30;
const NAME_CHARS_MAX = 12;
const LEVEL_NAMES: Readonly<Record<DetailLevel, string>> = {
  story: "What led to the failure",
  messages: "Messages, marks, faults",
  all: "Everything",
};

export function createSequenceDiagram(store: ReportStore): HTMLElement {
  const level = h(
    "select",
    { id: "level", onchange: () => store.set({ level: level.value as DetailLevel }) },
    ...DETAIL_LEVELS.map((each) => h("option", { value: each }, LEVEL_NAMES[each])),
  );
  const hostFilter = h("input", {
    id: "hosts",
    type: "search",
    placeholder: "all, or n1 n2 c*",
    oninput: () => store.set({ wanted: hostFilter.value.split(/[\s,]+/).filter((word) => word !== "") }),
  });
  const count = h("span", { class: "quiet", role: "status" });
  const tools = h(
    "div",
    { class: "tools" },
    h("label", { for: "level" }, "Show"),
    level,
    h("label", { for: "hosts" }, "Hosts"),
    hostFilter,
    count,
  );
  const head = s("svg", { class: "lane-head", height: HEADER_HEIGHT, "aria-hidden": true });
  const drawing = s("svg", { class: "sequence", role: "img", "aria-label": "Sequence diagram" });
  const spacer = h("div", { class: "tall" }, drawing);
  const scroll = h(
    "div",
    {
      class: "scroll",
      tabindex: 0,
      role: "group",
      "aria-label": "Sequence diagram; use the arrow keys to select a row",
      onkeydown,
    },
    head,
    spacer,
  );
  const element = h(
    "section",
    { class: "card diagram", "aria-label": "Sequence diagram" },
    h("h2", {}, "Sequence"),
    tools,
    scroll,
  );
  let rows: readonly DiagramRow[] = [];
  let lanes: readonly string[] = [];
  let rowCache: { readonly rows: readonly DiagramRow[]; readonly lanes: string } | null = null;
  let faultLaneCache: { readonly of: RunRecording; readonly lanes: readonly FaultLane[] } | null = null;
  let previousSelection = -1;

  function draw(state: ReportState): void {
    const { recording, chosen } = state;
    element.classList.toggle("bad-run", recording.failure !== null);
    level.value = state.level;
    for (const option of level.options)
      option.disabled = option.value === "story" && recording.failure === null;
    const width = diagramWidth();
    const all = store.rows();
    lanes = chooseLanes(recording, all, lanesThatFit(width), state.wanted);
    const key = lanes.join(" ");
    if (rowCache?.rows !== all || rowCache.lanes !== key) {
      rowCache = { rows: all, lanes: key };
      const set = new Set(lanes);
      rows = all.filter((row) => isRowVisible(row, set));
      spacer.style.height = `${rows.length * ROW_HEIGHT}px`;
      previousSelection = -1;
    }
    const hosts = recording.hosts.length;
    count.textContent = `${lanes.length} of ${hosts} hosts, ${rows.length} rows`;
    if (chosen !== previousSelection) {
      previousSelection = chosen;
      scrollToRow(rowIndexOf(chosen));
    }
    drawWindow(state, width);
  }

  function diagramWidth(): number {
    return Math.max(280, scroll.clientWidth);
  }

  /** Returns the index of the first diagram row of a recorded event, or of the preceding row if the event has none. */
  function rowIndexOf(entry: number): number {
    const last = rows.findLastIndex((row) => row.entry < entry);
    return rows[last + 1]?.entry === entry ? last + 1 : Math.max(0, last);
  }

  function scrollToRow(row: number): void {
    const [top, height] = [row * ROW_HEIGHT, scroll.clientHeight - HEADER_HEIGHT];
    if (top < scroll.scrollTop || top + ROW_HEIGHT > scroll.scrollTop + height) {
      scroll.scrollTop = Math.max(0, Math.round((top - height / 2) / ROW_HEIGHT) * ROW_HEIGHT);
    }
  }

  function drawWindow({ recording, chosen }: ReportState, width: number): void {
    const window = { top: scroll.scrollTop, height: scroll.clientHeight };
    const laidOutRows = layOutRows(rows, lanes, width, window);
    const top = laidOutRows[0]?.top ?? 0;
    const height = laidOutRows.length * ROW_HEIGHT;
    drawing.style.top = `${top}px`;
    for (const svg of [head, drawing]) svg.setAttribute("width", String(width));
    drawing.setAttribute("height", String(height));
    const centres = laneCentres(lanes, width);
    if (faultLaneCache?.of !== recording)
      faultLaneCache = { of: recording, lanes: computeFaultLanes(recording.entries) };
    const outageLanes = faultLaneCache.lanes.filter(({ name }) => name === "down" || name === "paused");
    const inner = s("g", { transform: `translate(0 ${-top})` });
    for (const [host, x] of centres) {
      inner.append(s("line", { class: "life", x1: x, x2: x, y1: top, y2: top + height }));
      for (const each of laidOutRows) {
        const outage = outageLanes.find(({ spans }) =>
          spans.some((span) => isHostOutAt(span, host, each.row.entry)),
        );
        if (outage === undefined) continue;
        inner.append(
          s("line", { class: `life-${outage.name}`, x1: x, x2: x, y1: each.top, y2: each.top + ROW_HEIGHT }),
        );
      }
    }
    const current = rowIndexOf(chosen);
    for (const each of laidOutRows)
      inner.append(drawRow(each, each.at === current, each.row.entry === recording.failing, width));
    setChildren(drawing, inner);
    setChildren(
      head,
      s("text", { class: "lane-time", x: 8, y: 20 }, "time"),
      ...[...centres].map(([host, x]) => renderLaneName(host, x)),
    );
  }

  function drawRow(each: RowLayout, current: boolean, failing: boolean, width: number): SVGElement {
    const { row, top, label, arrow, dot } = each;
    const damaged = row.fate !== null;
    const kind = `row row-${row.kind}${damaged ? " damaged" : ""}${current ? " current" : ""}${failing ? " failing" : ""}`;
    const group = s("g", { class: kind, "data-entry": row.entry, onclick: () => store.choose(row.entry) });
    group.append(s("rect", { class: "band", x: 0, y: top, width, height: ROW_HEIGHT }));
    const timeLabel = { class: "time", x: TIME_WIDTH - 10, y: top + 21, "text-anchor": "end" };
    if (rows[each.at - 1]?.time !== row.time || current)
      group.append(s("text", timeLabel, formatSimTime(row.time)));
    if (arrow !== null) group.append(...drawArrow(arrow, row.kind === "lost"));
    if (dot !== null)
      group.append(s("circle", { class: "dot", cx: dot.x, cy: dot.y, r: row.kind === "mark" ? 4.5 : 3 }));
    const { x, y } = label;
    const back = { x: x - 2, y: y - 1, width: label.width + 4, height: label.height + 2, rx: 3 };
    group.append(s("rect", { class: "label-back", ...back }));
    group.append(s("text", { class: "label", x, y: y + 12 }, label.text));
    group.append(s("title", {}, row.text));
    return group;
  }

  function onkeydown(event: Event): void {
    const { key } = event as KeyboardEvent;
    const step = KEY_STEPS[key];
    if (step === undefined || rows.length === 0) return;
    event.preventDefault();
    const now = rowIndexOf(store.get().chosen);
    const page = Math.max(1, Math.floor(scroll.clientHeight / ROW_HEIGHT) - 2);
    let next = Math.min(
      Math.max(0, now + (Math.abs(step) === 10 ? Math.sign(step) * page : step)),
      rows.length - 1,
    );
    // One event can span several rows, so skip ahead until a different event is selected.
    while (
      Math.abs(step) === 1 &&
      rows[next]?.entry === store.get().chosen &&
      rows[next + step] !== undefined
    )
      next += step;
    store.choose(rows[next]?.entry ?? 0);
  }

  scroll.addEventListener("scroll", () => drawWindow(store.get(), diagramWidth()));
  addEventListener("resize", () => draw(store.get()));
  queueMicrotask(() => store.onChange(draw));
  return element;
}

const KEY_STEPS: Readonly<Record<string, number>> = {
  ArrowUp: -1,
  ArrowDown: 1,
  ArrowLeft: -1,
  ArrowRight: 1,
  PageUp: -10,
  PageDown: 10,
  Home: -Infinity,
  End: Infinity,
};

function renderLaneName(host: string, x: number): SVGElement {
  const text = host.length > NAME_CHARS_MAX ? `${host.slice(0, NAME_CHARS_MAX - 1)}\u2026` : host;
  return s("text", { class: "lane-host", x, y: 20, "text-anchor": "middle" }, text);
}

function isHostOutAt(span: FaultLane["spans"][number], host: string, entry: number): boolean {
  return entry >= span.from && entry < span.to && span.text.split(" ")[1] === host;
}

function drawArrow({ from, to, y }: NonNullable<RowLayout["arrow"]>, lost: boolean): readonly SVGElement[] {
  const direction = to > from ? 1 : -1;
  const end = lost ? to - direction * Math.min(26, Math.abs(to - from) / 3) : to;
  const line = s("line", { class: "arrow", x1: from, x2: end - direction * 3, y1: y, y2: y });
  const tip = lost
    ? s("path", { class: "cross", d: `M${end - 5} ${y - 5}l10 10m0 -10l-10 10` })
    : s("path", { class: "tip", d: `M${end} ${y}l${-direction * 9} -4.5v9z` });
  return [line, tip];
}
