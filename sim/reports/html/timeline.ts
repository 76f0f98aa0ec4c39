/**
 * The timeline of the HTML report: a slider, and one lane per kind of fault that shows when it was active. The
 * horizontal axis counts events rather than time, so idle periods take no space.
 */
import { type FaultLane, computeFaultLanes } from "../trace/fault-lanes.ts";
import type { RecordingEntry, RunRecording } from "../recording/run-recording.ts";
import { formatSimTime } from "../trace/format.ts";
import { setChildren, h, s } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import { type ReportState, type ReportStore, initialEntry } from "./store.ts";
import { button } from "./elements.ts";

const LANE_HEIGHT = 22;
const BAR_HEIGHT = 14;
const BAR_WIDTH_MIN = 3;
const NAME_WIDTH = 112;
const AXIS_HEIGHT = 22;
const TICK_WIDTH = 96; // pixels per time label

export function createTimelinePanel(store: ReportStore): HTMLElement {
  const drawing = s("svg", { class: "lanes", role: "img" });
  const needle = s("line", { class: "needle", y1: 0 });
  const slider = h("input", {
    type: "range",
    id: "scrubber",
    min: 0,
    step: 1,
    "aria-label": "Position in the sequence of events",
    oninput: () => store.choose(Number(slider.value)),
  });
  const earlierButton = button(() => store.choose(store.get().chosen - 1), "Earlier");
  const laterButton = button(() => store.choose(store.get().chosen + 1), "Later");
  const failure = button(() => store.choose(initialEntry(store.get().recording)), "Go to the failure");
  const bar = h("div", { class: "bar" }, earlierButton, slider, laterButton, failure);
  const laneContainer = h("div", { class: "scroll-x" }, drawing);
  const element = h("section", { class: "card timeline", "aria-label": "Timeline" }, laneContainer, bar);
  let renderedRecording: RunRecording | null = null;
  let renderedWidth = 0;

  function draw({ recording, chosen }: ReportState): void {
    const width = Math.max(280, Math.floor(element.clientWidth - 24));
    const last = recording.entries.length - 1;
    if (renderedRecording !== recording || renderedWidth !== width) {
      renderedRecording = recording;
      renderedWidth = width;
      drawLanes(recording, width);
      slider.max = String(last);
      failure.hidden = recording.failure === null;
    }
    slider.value = String(chosen);
    slider.setAttribute("aria-valuetext", describeEventPosition(recording, chosen));
    earlierButton.disabled = chosen === 0;
    laterButton.disabled = chosen === last;
    const x = xOfEntry(chosen, last, width);
    needle.setAttribute("x1", String(x));
    needle.setAttribute("x2", String(x));
  }

  function drawLanes({ entries, failing }: RunRecording, width: number): void {
    const lanes = computeFaultLanes(entries);
    const last = entries.length - 1;
    const height = lanes.length * LANE_HEIGHT + AXIS_HEIGHT;
    drawing.setAttribute("width", String(width));
    drawing.setAttribute("height", String(height));
    drawing.setAttribute("aria-label", lanes.map(({ name, spans }) => `${name}: ${spans.length}`).join(", "));
    needle.setAttribute("y2", String(height - AXIS_HEIGHT + 4));
    const failed = failing === null ? null : xOfEntry(failing, last, width);
    setChildren(
      drawing,
      ...lanes.flatMap((lane, at) => drawLane(lane, at * LANE_HEIGHT, last, width, store)),
      ...drawAxis(entries, height - AXIS_HEIGHT, width),
      failed === null
        ? null
        : s("line", { class: "failed", x1: failed, x2: failed, y1: 0, y2: height - AXIS_HEIGHT + 4 }),
      needle,
    );
  }

  addEventListener("resize", () => draw(store.get()));
  queueMicrotask(() => store.onChange(draw));
  return element;
}

function drawLane(
  lane: FaultLane,
  top: number,
  last: number,
  width: number,
  store: ReportStore,
): readonly SVGElement[] {
  const bars: SVGElement[] = [];
  let coveredUntil = -1;
  for (const { from, to, text } of lane.spans) {
    const x = xOfEntry(from, last, width);
    const end = Math.max(xOfEntry(to, last, width), x + BAR_WIDTH_MIN);
    if (end <= coveredUntil) continue; // skip spans hidden under the previous bar
    coveredUntil = end;
    const box = { x, y: top + (LANE_HEIGHT - BAR_HEIGHT) / 2, width: end - x, height: BAR_HEIGHT, rx: 3 };
    const attributes = { ...box, class: `bar-${lane.name.split(" ")[0]}`, onclick: () => store.choose(from) };
    bars.push(s("rect", attributes, s("title", {}, text)));
  }
  const middle = top + LANE_HEIGHT / 2;
  return [
    s("line", { class: "rail", x1: NAME_WIDTH, x2: width, y1: middle, y2: middle }),
    s("text", { class: "lane-name", x: 0, y: middle + 4 }, lane.name),
    ...bars,
  ];
}

/** Draws the axis below the lanes. Each tick is labelled with the time of the event at its position. */
function drawAxis(entries: readonly RecordingEntry[], top: number, width: number): readonly SVGElement[] {
  const last = entries.length - 1;
  const count = Math.max(2, Math.floor((width - NAME_WIDTH) / TICK_WIDTH));
  return Array.from({ length: count }, (_, at) => {
    const entry = Math.round((last * at) / (count - 1));
    const x = xOfEntry(entry, last, width);
    const anchor = at === 0 ? "start" : at === count - 1 ? "end" : "middle";
    return s(
      "text",
      { class: "tick", x, y: top + 16, "text-anchor": anchor },
      formatSimTime(entries[entry]?.time ?? 0),
    );
  });
}

function xOfEntry(entry: number, last: number, width: number): number {
  return NAME_WIDTH + ((width - NAME_WIDTH - 2) * entry) / Math.max(1, last);
}

export function describeEventPosition({ entries }: RunRecording, at: number): string {
  return `${at + 1} of ${entries.length}, ${formatSimTime(entries[at]?.time ?? 0)}`;
}
