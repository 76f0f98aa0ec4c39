/** Elements that several panels of the HTML report use. */
import { h } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";

export function button(onclick: () => void, ...children: readonly (Node | string)[]): HTMLButtonElement {
  return h("button", { type: "button", onclick }, ...children);
}

/** Returns a paragraph in the muted colour. */
export function note(text: string): HTMLElement {
  return h("p", { class: "quiet" }, text);
}
