/** The Blocks tab of the HTML report: the block transfers between hosts for each image, up to the selected event. */
import { type TransferTotal, sumTransfersUntil } from "../trace/block-transfers.ts";
import { formatByteCount } from "../trace/format.ts";
import { setChildren, h } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import type { ReportStore } from "./store.ts";

const FLOWS_MAX = 60; // transfers displayed per image

export function createBlocksPanel(store: ReportStore): HTMLElement {
  const images = h("div", {});
  const element = h(
    "div",
    { class: "panel" },
    h("p", { class: "quiet" }, "Transfers up to the selected event, largest first."),
    images,
  );
  store.onChange(({ recording, chosen, tab }) => {
    if (tab !== "blocks") return;
    const flows = sumTransfersUntil(recording.blocks, chosen);
    const names = [...new Set(flows.map(({ image }) => image))];
    if (flows.length === 0) return setChildren(images, h("p", {}, "No block has been sent yet."));
    setChildren(
      images,
      ...names.map((image) =>
        renderImage(
          image,
          flows.filter((flow) => flow.image === image),
        ),
      ),
    );
  });
  return element;

  function renderImage(image: string, flows: readonly TransferTotal[]): HTMLElement {
    const maxBytes = Math.max(...flows.map(({ bytes }) => bytes), 1);
    const omitted = flows.length - FLOWS_MAX;
    return h(
      "section",
      { class: "image" },
      h("h3", {}, image),
      h("ul", { class: "flows" }, ...flows.slice(0, FLOWS_MAX).map((flow) => renderTransfer(flow, maxBytes))),
      omitted > 0 ? h("p", { class: "quiet" }, `and ${omitted} smaller ones`) : null,
    );
  }

  function renderTransfer(
    { from, to, blocks, bytes, last, lastEntry }: TransferTotal,
    maxBytes: number,
  ): HTMLElement {
    const bar = h("span", { class: "amount" });
    bar.style.width = `${Math.max(2, (100 * bytes) / maxBytes)}%`;
    return h(
      "li",
      {},
      h(
        "button",
        { type: "button", onclick: () => store.choose(lastEntry) },
        h("span", { class: "way" }, `${from} \u2192 ${to}`),
        h(
          "span",
          { class: "quiet" },
          `${blocks} ${blocks === 1 ? "block" : "blocks"}, ${formatByteCount(bytes)}`,
        ),
        h("span", { class: "quiet last" }, `last ${last}`),
        bar,
      ),
    );
  }
}
