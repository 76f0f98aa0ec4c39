/** The Blocks tab of the HTML report: the block transfers between hosts for each image, up to the selected event. */
import { type TransferTotal, sumTransfersUntil } from "../trace/block-transfers.ts";
import { formatByteCount } from "../trace/format.ts";
import { setChildren, h } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import type { ReportStore } from "./store.ts";
import { button, note } from "./elements.ts";

const FLOWS_MAX = 60; // transfers displayed per image

export function createBlocksPanel(store: ReportStore): HTMLElement {
  const images = h("div", {});
  const hint = note("Transfers up to the selected event, largest first.");
  store.onChange(({ recording, chosen, tab }) => {
    if (tab !== "blocks") return;
    const flows = sumTransfersUntil(recording.blocks, chosen);
    if (flows.length === 0) return setChildren(images, h("p", {}, "No block has been sent yet."));
    const names = new Set(flows.map(({ image }) => image));
    setChildren(images, ...Array.from(names, (image) => renderImage(image, flows)));
  });
  return h("div", { class: "panel" }, hint, images);

  function renderImage(image: string, all: readonly TransferTotal[]): HTMLElement {
    const flows = all.filter((flow) => flow.image === image);
    const maxBytes = Math.max(...flows.map(({ bytes }) => bytes), 1);
    const omitted = flows.length - FLOWS_MAX;
    return h(
      "section",
      { class: "image" },
      h("h3", {}, image),
      h("ul", { class: "flows" }, ...flows.slice(0, FLOWS_MAX).map((flow) => renderTransfer(flow, maxBytes))),
      omitted > 0 ? note(`and ${omitted} smaller ones`) : null,
    );
  }

  function renderTransfer(flow: TransferTotal, maxBytes: number): HTMLElement {
    const { from, to, blocks, bytes, last, lastEntry } = flow;
    const bar = h("span", { class: "amount" });
    bar.style.width = `${Math.max(2, (100 * bytes) / maxBytes)}%`;
    const amount = `${blocks} ${blocks === 1 ? "block" : "blocks"}, ${formatByteCount(bytes)}`;
    const labels = [
      h("span", { class: "way" }, `${from} \u2192 ${to}`),
      h("span", { class: "quiet" }, amount),
      h("span", { class: "quiet last" }, `last ${last}`),
    ];
    const select = button(() => store.choose(lastEntry), ...labels, bar);
    return h("li", {}, select);
  }
}
