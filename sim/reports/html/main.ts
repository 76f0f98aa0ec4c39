/** Entry point of the HTML report: decodes the embedded recording and assembles the panels. */
import type { ReportPayload } from "../recording/report-payload.ts";
import { createBlocksPanel } from "./blocks-panel.ts";
import { createCausePanel } from "./cause-panel.ts";
import { createSequenceDiagram } from "./sequence-diagram.ts";
import { h } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import { createReportHeader, createEventPanel, createVerdictPanel } from "./summary-panels.ts";
import { createDiskPanel, createStatePanel } from "./host-panels.ts";
import { createEmbeddedSimulator } from "./simulator-client.ts";
import { createScriptPanel } from "./script-panel.ts";
import { createReportStore, type ReportStore, type ReportTab, REPORT_TABS } from "./store.ts";
import { createTimelinePanel } from "./timeline.ts";

const TAB_TITLES: Readonly<Record<ReportTab, string>> = {
  cause: "Cause",
  state: "State",
  disk: "Disk",
  blocks: "Blocks",
  script: "Script",
};

/** Returns the decoded text of an element that contains base64-encoded gzip data. */
async function readEmbeddedText(id: string): Promise<string> {
  const text = document.getElementById(id)?.textContent ?? "";
  const compressed = atob(text.trim());
  const bytes = new Uint8Array(compressed.length);
  // A plain loop is fastest, and the data can be several megabytes.
  for (let at = 0; at < compressed.length; at++) bytes[at] = compressed.charCodeAt(at);
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"));
  return await new Response(stream).text();
}

function createTabs(store: ReportStore, panels: Readonly<Record<ReportTab, HTMLElement>>): HTMLElement {
  const tabs = REPORT_TABS.filter((tab) => tab !== "blocks" || store.get().recording.isOwn !== true);
  const list = h("div", { class: "tabs", role: "tablist", "aria-label": "Views", onkeydown });
  const element = h("section", { class: "card views" }, list);
  for (const tab of tabs) {
    const [id, panelId] = [`tab-${tab}`, `panel-${tab}`];
    const attributes = { type: "button", role: "tab", id, "aria-controls": panelId };
    const button = h("button", { ...attributes, onclick: () => store.set({ tab }) }, TAB_TITLES[tab]);
    const body = h("div", { role: "tabpanel", id: panelId, "aria-labelledby": id, tabindex: 0 }, panels[tab]);
    list.append(button);
    element.append(body);
    store.onChange((state) => {
      button.setAttribute("aria-selected", String(state.tab === tab));
      button.tabIndex = state.tab === tab ? 0 : -1;
      body.hidden = state.tab !== tab;
    });
  }
  return element;

  function onkeydown(event: Event): void {
    const { key } = event as KeyboardEvent;
    const step = key === "ArrowRight" ? 1 : key === "ArrowLeft" ? -1 : 0;
    if (step === 0) return;
    const at = (tabs.indexOf(store.get().tab) + step + tabs.length) % tabs.length;
    store.set({ tab: tabs[at] ?? "cause" });
    list.querySelectorAll("button")[at]?.focus();
  }
}

async function renderReport(): Promise<void> {
  const embedded = JSON.parse(await readEmbeddedText("recording")) as ReportPayload;
  const runner = createEmbeddedSimulator(await readEmbeddedText("simulator"));
  const store = createReportStore(embedded);
  const panels = {
    cause: createCausePanel(store),
    state: createStatePanel(store),
    disk: createDiskPanel(store),
    blocks: createBlocksPanel(store),
    script: createScriptPanel(store, runner),
  };
  document.body.replaceChildren(
    createReportHeader(store),
    createVerdictPanel(store),
    createTimelinePanel(store),
    h(
      "main",
      {},
      createSequenceDiagram(store),
      h("div", { class: "side" }, createEventPanel(store), createTabs(store, panels)),
    ),
  );
  document.body.dataset["ready"] = "yes";
}

renderReport().catch((error: unknown) => {
  document.body.replaceChildren(h("p", {}, `This page cannot be shown: ${String(error)}`));
});
