/**
 * Helpers that build DOM elements. Strings always become text nodes, so nothing that a hook or a server sends is parsed
 * as markup.
 */
import { escapeBidiControls } from "./format.ts";

type Child = Node | string | null;
type Listener = (event: Event) => void;
export type Attributes = Readonly<Record<string, string | number | boolean | Listener | null>>;

const SVG = "http://www.w3.org/2000/svg";

/** Creates an HTML element. */
export function h<K extends keyof HTMLElementTagNameMap>(
  name: K,
  attributes: Attributes = {},
  ...children: readonly Child[]
): HTMLElementTagNameMap[K] {
  return populate(document.createElement(name), attributes, children);
}

/** Creates an SVG element. */
export function s(name: string, attributes: Attributes = {}, ...children: readonly Child[]): SVGElement {
  return populate(document.createElementNS(SVG, name), attributes, children);
}

/**
 * Sets attributes and children. A function value such as `onclick` becomes a listener; null and false omit the
 * attribute.
 */
function populate<T extends Element>(element: T, attributes: Attributes, children: readonly Child[]): T {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name.slice(2), value);
    else if (value !== null && value !== false)
      element.setAttribute(name, value === true ? "" : escapeBidiControls(String(value)));
  }
  setChildren(element, ...children);
  return element;
}

/** Replaces an element's children. */
export function setChildren(element: Element, ...children: readonly Child[]): void {
  element.replaceChildren(
    ...children.flatMap((child) => (typeof child === "string" ? escapeBidiControls(child) : (child ?? []))),
  );
}
