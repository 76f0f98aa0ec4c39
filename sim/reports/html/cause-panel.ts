/** The Cause tab of the HTML report: the causal trace of the failure. Clicking a line selects its event. */
import type { RunRecording } from "../recording/run-recording.ts";
import { formatSimTime } from "../trace/format.ts";
import { setChildren, h } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import type { ReportState, ReportStore } from "./store.ts";
import { note } from "./elements.ts";

type TraceItem = { readonly entry: number; readonly line: HTMLElement; readonly button: HTMLElement };

export function createCausePanel(store: ReportStore): HTMLElement {
  const list = h("ol", { class: "story" });
  const hint =
    "Only the causes of the failure are shown. A diamond is a script line or a fault, and a cross is a message that a fault affected.";
  const element = h("div", { class: "panel" }, note(hint), list);
  let items: readonly TraceItem[] = [];
  let renderedRecording: RunRecording | null = null;
  let current: TraceItem | null = null;
  queueMicrotask(() => store.onChange(draw));
  return element;

  function draw({ recording, chosen, tab }: ReportState): void {
    if (tab !== "cause") return;
    if (renderedRecording !== recording) {
      renderedRecording = recording;
      current = null;
      items = renderItems(recording);
      const placeholder = h("li", {}, "The run passed: no invariant was violated.");
      setChildren(list, ...(items.length === 0 ? [placeholder] : items.map(({ line }) => line)));
    }
    // Highlight the last line at or before the selected event. An event may have several lines, or none.
    const next = items.findLast(({ entry }) => entry <= chosen) ?? null;
    if (next === current) return;
    setHighlighted(current, false);
    setHighlighted(next, true);
    current = next;
    if (next !== null) scrollIntoPanel(next.line);
  }

  function renderItems({ story, failure, entries, verdict }: RunRecording): readonly TraceItem[] {
    if (failure === null) return [];
    const traceItems = story.map(({ text, time, entry, hit }) => {
      const kind = hit ? "hit" : text.startsWith("* ") ? "script" : "said";
      return renderItem(kind, time, text.replace(/^[*!+] /, ""), entry);
    });
    return [...traceItems, renderItem("broken", failure.time, verdict, entries.length - 1)];
  }

  function renderItem(kind: string, time: number, text: string, entry: number): TraceItem {
    const button = h(
      "button",
      { type: "button", onclick: () => store.choose(entry) },
      h("span", { class: "when" }, formatSimTime(time)),
      h("span", { class: "what" }, text),
    );
    return { entry, button, line: h("li", { class: kind }, button) };
  }

  /** Scrolls a line into view within the panel, without scrolling the page. */
  function scrollIntoPanel(line: HTMLElement): void {
    const panel = element.parentElement;
    if (panel === null) return;
    const [inner, outer] = [line.getBoundingClientRect(), panel.getBoundingClientRect()];
    if (inner.top < outer.top) panel.scrollTop += inner.top - outer.top;
    else if (inner.bottom > outer.bottom) panel.scrollTop += inner.bottom - outer.bottom;
  }
}

function setHighlighted(item: TraceItem | null, current: boolean): void {
  if (item === null) return;
  item.line.classList.toggle("current", current);
  if (current) item.button.setAttribute("aria-current", "step");
  else item.button.removeAttribute("aria-current");
}
