/** Helpers for elements that the playground redraws on every animation frame. */
import { button as createButton } from "../../reports/html/elements.ts";
import type { Player, PlayerState } from "./player.ts";

/** Changes an element's text only if it differs, which keeps the visitor's selection and spares screen readers. */
export function setText(element: Element, text: string): void {
  if (element.textContent !== text) element.textContent = text;
}

/** Marks a button as unavailable. Unlike `disabled`, this keeps the keyboard focus on it. */
export function setAvailable(button: HTMLButtonElement, isAvailable: boolean): void {
  button.setAttribute("aria-disabled", String(!isAvailable));
}

export function actionButton(
  player: Player,
  title: string,
  isAvailable: (state: PlayerState) => boolean,
  act: () => void,
): HTMLElement {
  const element = createButton(() => {
    if (isAvailable(player.get())) act();
  }, title);
  player.onChange((state) => setAvailable(element, isAvailable(state)));
  return element;
}

const VERSION_COLOURS = 5;

export function versionClassOf(version: number | null): string {
  return version === null ? "version-none" : `version-${version % VERSION_COLOURS}`;
}

export function formatSeconds(micros: number): string {
  return `${(micros / 1e6).toFixed(1)} s`;
}
