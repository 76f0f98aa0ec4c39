/** Entry point of the HTML report: decodes the embedded recording and assembles the panels. */
import type { Embedded } from "../view/embedded.ts";
import { createBlocks } from "./blocks.ts";
import { createCause } from "./cause.ts";
import { createDiagram } from "./diagram.ts";
import { h } from "../../adapters/page/browser/dom.ts";
import { createHead, createMoment, createVerdict } from "./head.ts";
import { createDisk, createState } from "./knowledge.ts";
import { createRunner } from "./running.ts";
import { createScript } from "./script-panel.ts";
import { createStore, type Store, type Tab, TABS } from "./store.ts";
import { createTimeline } from "./timeline.ts";

const TITLES: Readonly<Record<Tab, string>> = {
  cause: "Cause",
  state: "State",
  disk: "Disk",
  blocks: "Blocks",
  script: "Script",
};

/** Returns the decoded text of an element that contains base64-encoded gzip data. */
async function unpacked(id: string): Promise<string> {
  const text = document.getElementById(id)?.textContent ?? "";
  const packed = atob(text.trim());
  const bytes = new Uint8Array(packed.length);
  // A plain loop is fastest, and the data can be several megabytes.
  for (let at = 0; at < packed.length; at++) bytes[at] = packed.charCodeAt(at);
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"));
  return await new Response(stream).text();
}

function createTabs(store: Store, panels: Readonly<Record<Tab, HTMLElement>>): HTMLElement {
  const tabs = TABS.filter((tab) => tab !== "blocks" || store.get().recording.isOwn !== true);
  const buttons = tabs.map((tab) =>
    h(
      "button",
      {
        type: "button",
        role: "tab",
        id: `tab-${tab}`,
        "aria-controls": `panel-${tab}`,
        onclick: () => store.set({ tab }),
      },
      TITLES[tab],
    ),
  );
  const bodies = tabs.map((tab) =>
    h(
      "div",
      { role: "tabpanel", id: `panel-${tab}`, "aria-labelledby": `tab-${tab}`, tabindex: 0 },
      panels[tab],
    ),
  );
  const list = h(
    "div",
    {
      class: "tabs",
      role: "tablist",
      "aria-label": "Views",
      onkeydown: (event) => move(event as KeyboardEvent),
    },
    ...buttons,
  );
  store.onChange(({ tab }) => {
    for (const [at, each] of tabs.entries()) {
      buttons[at]?.setAttribute("aria-selected", String(each === tab));
      if (buttons[at] !== undefined) buttons[at].tabIndex = each === tab ? 0 : -1;
      if (bodies[at] !== undefined) bodies[at].hidden = each !== tab;
    }
  });
  return h("section", { class: "card views" }, list, ...bodies);

  function move({ key }: KeyboardEvent): void {
    const step = key === "ArrowRight" ? 1 : key === "ArrowLeft" ? -1 : 0;
    if (step === 0) return;
    const at = (tabs.indexOf(store.get().tab) + step + tabs.length) % tabs.length;
    store.set({ tab: tabs[at] ?? "cause" });
    buttons[at]?.focus();
  }
}

async function open(): Promise<void> {
  const embedded = JSON.parse(await unpacked("recording")) as Embedded;
  const runner = createRunner(await unpacked("simulator"));
  const store = createStore(embedded);
  const panels = {
    cause: createCause(store),
    state: createState(store),
    disk: createDisk(store),
    blocks: createBlocks(store),
    script: createScript(store, runner),
  };
  document.body.replaceChildren(
    createHead(store),
    createVerdict(store),
    createTimeline(store),
    h(
      "main",
      {},
      createDiagram(store),
      h("div", { class: "side" }, createMoment(store), createTabs(store, panels)),
    ),
  );
  document.body.dataset["ready"] = "yes";
}

open().catch((error: unknown) => {
  document.body.replaceChildren(h("p", {}, `This page cannot be shown: ${String(error)}`));
});
