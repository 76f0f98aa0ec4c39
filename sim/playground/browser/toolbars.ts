/** The buttons for presets and actions, and the lines above and below the stage. */
import { h } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import { button } from "../../reports/html/elements.ts";
import { printScript } from "../../scenarios/script/script.ts";
import { checkScript, LIMITS } from "../limits.ts";
import { linesToHealLinks } from "../link-faults.ts";
import { PRESETS } from "../presets.ts";
import { type Frame, frameAt, isIsolated } from "../scene.ts";
import { actionButton, setText } from "./elements.ts";
import { isBusy, type Player, type PlayerState } from "./player.ts";

const INSTRUCTION = "Click a server to cut its power, the scissors to cut a link, or the client to kill it.";
const OWN_CAPTION = "Your own script. Its faults last until you heal them.";

export function createPresetBar(player: Player): HTMLElement {
  const caption = h("p", { class: "caption" });
  const presets = PRESETS.map((preset) => {
    const checked = checkScript(preset.script);
    const printed = checked.ok ? printScript(checked.script) : preset.script;
    return { ...preset, printed, element: button(() => player.open(preset.script), preset.title) };
  });
  player.onChange(({ run }) => {
    const current = presets.find(({ printed }) => run?.text.endsWith(`\n${printed}`));
    for (const preset of presets) preset.element.ariaPressed = String(preset === current);
    setText(caption, run === null ? "" : (current?.caption ?? OWN_CAPTION));
  });
  const buttons = presets.map(({ element }) => element);
  return h(
    "div",
    { class: "presets" },
    h("div", { class: "buttons", role: "group", "aria-label": "Presets" }, ...buttons),
    caption,
  );
}

export function createActionBar(player: Player): HTMLElement {
  const canAddServer = (state: PlayerState): boolean =>
    state.run !== null && frameOf(state).servers.length < LIMITS.servers;
  const hasFault = (state: PlayerState): boolean =>
    frameOf(state).cuts.length > 0 ||
    frameOf(state).servers.some(({ power }) => power !== "up") ||
    (state.run !== null && linesToHealLinks(state.run.script, state.time).length > 0);
  return h(
    "div",
    { class: "buttons actions", role: "group", "aria-label": "Actions" },
    actionButton(
      player,
      "Deploy",
      ({ run }) => run !== null,
      () => player.act({ kind: "deploy" }),
    ),
    actionButton(player, "Add server", canAddServer, () => player.act({ kind: "add_server" })),
    actionButton(player, "Heal all", hasFault, () => player.act({ kind: "heal_all" })),
    actionButton(
      player,
      "Undo",
      ({ history }) => history.length > 0,
      () => player.undo(),
    ),
  );
}

/** Has a button for each server, which cuts or heals all of its links. */
export function createIsolationBar(player: Player): HTMLElement {
  const bar = h(
    "div",
    { class: "buttons isolation", role: "group", "aria-label": "Isolate" },
    h("span", {}, "Isolate"),
  );
  const buttons = new Map<string, HTMLButtonElement>();
  player.onChange((state) => {
    const frame = frameOf(state);
    for (const { name } of frame.servers) {
      if (buttons.has(name)) continue;
      const element = button(() => player.act({ kind: "toggle_isolation", host: name }), name);
      element.ariaLabel = `Isolate ${name}`;
      buttons.set(name, bar.appendChild(element));
    }
    for (const [name, element] of buttons) {
      element.hidden = !frame.servers.some((each) => each.name === name);
      element.ariaPressed = String(isIsolated(frame, name));
    }
  });
  return bar;
}

export function createStatusLine(player: Player): HTMLElement {
  const text = h("span", { role: "status" });
  const cancel = button(() => player.cancel(), "Cancel");
  const element = h("div", {}, text, cancel);
  player.onChange((state) => {
    setText(text, state.notice?.text ?? (isBusy(state) ? "Simulating…" : INSTRUCTION));
    element.className = `status-line ${state.notice?.kind ?? ""}`;
    cancel.hidden = state.pending === null;
  });
  return element;
}

/** The reason for which the latest client has failed takes the place of the legend. */
export function createLegend(player: Player): HTMLElement {
  const legend = h(
    "p",
    { class: "legend" },
    h("span", { class: "block-key" }, "file block"),
    h("span", { class: "message-key" }, "gossip or request"),
  );
  const failure = h("p", { class: "client-failure" });
  player.onChange((state) => {
    const { name, reason } = frameOf(state).clients.at(-1) ?? {};
    [legend.hidden, failure.hidden] = [reason !== undefined, reason === undefined];
    setText(failure, reason === undefined ? "" : `${name} failed because ${reason}.`);
  });
  return h("div", {}, legend, failure);
}

function frameOf({ run, time }: PlayerState): Frame {
  return frameAt(run?.scene.frames ?? [], time);
}
