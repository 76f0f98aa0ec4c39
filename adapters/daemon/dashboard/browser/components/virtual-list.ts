/**
 * A virtualised list that scrolls with the page: only the rows on screen have DOM elements. Each row is a button, and
 * the arrow keys move between rows.
 */
import { setChildren, h } from "./dom.ts";

export type ListRow = {
  readonly cells: readonly (Node | string)[];
  /** A key for the row's content. The row is redrawn only when this changes. */
  readonly text: string;
  readonly tone?: "bad" | "warn" | "plain";
};

/**
 * `cell` is the CSS class of the column's cells. The heading shares it, so that narrow layouts hide or move both
 * together.
 */
export type ListColumn = readonly [cell: string, heading: string];

export type VirtualList<T> = {
  readonly element: HTMLElement;
  show(items: readonly T[]): void;
  /** Returns the items that are currently on screen. */
  visible(): readonly T[];
};

const OVERSCAN_ROWS = 4; // Extra rows above and below the viewport, to avoid gaps while scrolling.

export function createVirtualList<T>(options: {
  readonly label: string;
  readonly kind: string;
  readonly columns: readonly ListColumn[];
  readonly row: (item: T) => ListRow;
  readonly open: (item: T) => void;
}): VirtualList<T> {
  const body = h("div", { class: `rows rows-${options.kind}`, role: "list", "aria-label": options.label });
  const headings = h(
    "div",
    { class: "columns" },
    ...options.columns.map(([cell, heading]) => h("span", { class: cell }, heading)),
  );
  const elements = new Map<
    number,
    { readonly element: HTMLButtonElement; readonly holder: HTMLElement; text: string }
  >();
  let items: readonly T[] = [];
  let active = 0;
  let range = { from: 0, to: 0 };
  let isDrawScheduled = false;

  /** Row height in pixels, which the stylesheet sets according to the window width. */
  let height = 44;

  /** Draws the visible rows. If `hasDataChanged` is false, draws only the rows that have just scrolled into view. */
  function draw(hasDataChanged = true): void {
    isDrawScheduled = false;
    if (body.offsetParent === null) return; // The list is in a hidden tab.
    if (hasDataChanged)
      height = Number.parseFloat(getComputedStyle(body).getPropertyValue("--row")) || height;
    const top = -body.getBoundingClientRect().top;
    const from = Math.max(0, Math.floor(top / height) - OVERSCAN_ROWS);
    // Draw the first rows even if the list is below the viewport, so that the Tab key can reach it.
    const to = Math.min(items.length, Math.max(0, Math.ceil((top + innerHeight) / height)) + OVERSCAN_ROWS);
    body.style.height = `${items.length * height}px`;
    for (const [at, { holder }] of elements) {
      if (at >= from && at < to) continue;
      holder.remove();
      elements.delete(at);
    }
    for (let at = from; at < to; at++) if (hasDataChanged || !elements.has(at)) drawRow(at);
    range = { from, to: Math.max(from, to) };
  }

  function drawRow(at: number): void {
    const item = items[at];
    if (item === undefined) return;
    const { cells, text, tone = "plain" } = options.row(item);
    let known = elements.get(at);
    if (known === undefined) {
      const element = h("button", { type: "button", class: "row", onclick: () => onRowClick(at) });
      const holder = h("div", { role: "listitem", class: "place" }, element);
      holder.style.height = `${height}px`;
      known = { element, holder, text: "" };
      elements.set(at, known);
      body.append(holder);
    }
    known.holder.style.transform = `translateY(${at * height}px)`;
    known.holder.setAttribute("aria-posinset", String(at + 1));
    known.holder.setAttribute("aria-setsize", String(items.length));
    known.element.tabIndex = at === Math.min(active, items.length - 1) ? 0 : -1;
    const drawn = `${tone} ${text}`;
    if (known.text === drawn) return;
    known.text = drawn;
    known.element.dataset["tone"] = tone;
    setChildren(
      known.element,
      ...cells.map((cell) => (typeof cell === "string" ? h("span", {}, cell) : cell)),
    );
  }

  function onRowClick(at: number): void {
    active = at;
    const item = items[at];
    if (item !== undefined) options.open(item);
  }

  function scheduleDraw(): void {
    if (isDrawScheduled) return;
    isDrawScheduled = true;
    requestAnimationFrame(() => draw(false));
  }

  function onKeyDown(event: KeyboardEvent): void {
    const page = Math.max(1, range.to - range.from - 3 * OVERSCAN_ROWS);
    const steps: Readonly<Record<string, number>> = {
      ArrowDown: 1,
      ArrowUp: -1,
      PageDown: page,
      PageUp: -page,
      Home: -items.length,
      End: items.length,
    };
    const step = steps[event.key];
    if (step === undefined || items.length === 0) return;
    event.preventDefault();
    active = Math.min(items.length - 1, Math.max(0, active + step));
    const top = body.getBoundingClientRect().top + active * height;
    const covered = document.querySelector(".bar")?.getBoundingClientRect().bottom ?? 0;
    if (top < covered) scrollBy({ top: top - covered - height });
    else if (top + 2 * height > innerHeight) scrollBy({ top: top + 2 * height - innerHeight });
    draw();
    elements.get(active)?.element.focus({ preventScroll: true });
  }

  body.addEventListener("keydown", onKeyDown);
  addEventListener("scroll", scheduleDraw, { passive: true });
  addEventListener("resize", () => draw());

  return {
    element: h("div", { class: `table table-${options.kind}` }, headings, body),
    show(next) {
      items = next;
      headings.hidden = items.length === 0;
      draw();
    },
    visible: () => (body.offsetParent === null ? [] : items.slice(range.from, range.to)),
  };
}
