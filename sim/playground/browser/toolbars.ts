/** The buttons for presets and actions, and the line that reports a run in progress, a warning or an error. */
import { h } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import { button } from "../../reports/html/elements.ts";
import { printScript } from "../../scenarios/script/script.ts";
import { checkScript, LIMITS } from "../limits.ts";
import { linesToHealLinks } from "../link-faults.ts";
import { PRESETS } from "../presets.ts";
import { frameAt } from "../scene.ts";
import { setAvailable, setText } from "./elements.ts";
import type { Player, PlayerState } from "./player.ts";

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
    {},
    h("div", { class: "buttons", role: "group", "aria-label": "Presets" }, ...buttons),
    caption,
  );
}

export function createActionBar(player: Player): HTMLElement {
  function actionButton(
    title: string,
    isAvailable: (state: PlayerState) => boolean,
    act: () => void,
  ): HTMLElement {
    const element = button(() => {
      if (isAvailable(player.get())) act();
    }, title);
    player.onChange((state) => setAvailable(element, isAvailable(state)));
    return element;
  }
  const frameOf = ({ run, time }: PlayerState) => frameAt(run?.scene.frames ?? [], time);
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
      "Deploy",
      ({ run }) => run !== null,
      () => player.act({ kind: "deploy" }),
    ),
    actionButton("Add server", canAddServer, () => player.act({ kind: "add_server" })),
    actionButton("Heal all", hasFault, () => player.act({ kind: "heal_all" })),
    actionButton(
      "Undo",
      ({ history }) => history.length > 0,
      () => player.undo(),
    ),
  );
}

export function createStatusLine(player: Player): HTMLElement {
  const text = h("span", { role: "status" });
  const cancel = button(() => player.cancel(), "Cancel");
  const element = h("div", {}, text, cancel);
  player.onChange(({ pending, notice }) => {
    setText(
      text,
      notice?.text ??
        (pending === null
          ? "Click a server to cut its power, the scissors to cut a link, or the client to kill it."
          : "Simulating…"),
    );
    element.className = `status-line ${notice?.kind ?? ""}`;
    cancel.hidden = pending === null;
  });
  return element;
}
