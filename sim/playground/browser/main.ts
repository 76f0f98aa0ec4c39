/** Entry point of the playground: assembles its panels, and keeps the page's address and the script in step. */
import { h, setChildren } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import type { Script } from "../../scenarios/script/script.ts";
import { decodeAddress, encodeAddress } from "../address.ts";
import { PRESETS } from "../presets.ts";
import { createBugPanel, createWhyPanel } from "./bug-panels.ts";
import { createInvariantsPanel } from "./invariants-panel.ts";
import { createPlayer, isBusy, type Player, type Site } from "./player.ts";
import { createScriptPanel } from "./script-panel.ts";
import { createStage } from "./stage.ts";
import { createTimeControls } from "./time-controls.ts";
import {
  createActionBar,
  createIsolationBar,
  createLegend,
  createPresetBar,
  createStatusLine,
} from "./toolbars.ts";
import { createSimulator } from "./worker-client.ts";

const DAMAGED_ADDRESS =
  "The script in this address is damaged. Check that you have the whole link, or choose a preset.";
const UNKNOWN_BUG =
  "This address names a bug that the playground does not have. Check that you have the whole link, or choose a preset.";

/** Fills `root` with the playground. Aborting `signal` stops its worker, its animation and its listeners. */
export function mountPlayground(root: HTMLElement, { build, bugs }: Site, signal: AbortSignal): void {
  const simulator = createSimulator();
  signal.addEventListener("abort", () => simulator.cancel());
  const player = createPlayer(simulator, build, !matchMedia("(prefers-reduced-motion: reduce)").matches);
  setChildren(
    root,
    createPresetBar(player),
    h(
      "div",
      { class: "cluster" },
      h("div", { class: "board" }, createStatusLine(player), createStage(player), createLegend(player)),
      createTimeControls(player, signal),
    ),
    h(
      "div",
      { class: "side" },
      createActionBar(player),
      createIsolationBar(player),
      createBugPanel(player, bugs),
      createInvariantsPanel(player),
    ),
    h("div", { class: "details" }, createWhyPanel(player), createScriptPanel(player)),
  );
  player.onChange((state) => (root.dataset["running"] = String(isBusy(state))));
  followAddress(player, bugs, signal);
}

function followAddress(player: Player, bugs: Site["bugs"], signal: AbortSignal): void {
  /** The script that the address has opened. Its first display leaves the address as the visitor received it. */
  let received: Script | null = null;
  let shown = player.get().run;
  /** The last fragment that carried a script. A link to a heading must not replace it, or a reload would lose the run. */
  let fragment: string | null = null;

  function openAddress(): void {
    const address = decodeAddress(location.hash);
    if (address.kind === "script") fragment = location.hash;
    if (address.kind === "none" && fragment !== null) return restoreFragment();
    if (address.kind === "damaged") player.set({ notice: { kind: "error", text: DAMAGED_ADDRESS } });
    else if (
      address.kind === "script" &&
      (address.text !== shown?.text || address.bug !== shown.bug?.mutant)
    ) {
      const bug = bugs.find(({ mutant }) => mutant === address.bug) ?? null;
      if (bug === null && address.bug !== undefined)
        player.set({ notice: { kind: "error", text: UNKNOWN_BUG } });
      else player.open(address.text, bug);
    } else if (shown === null && player.get().pending === null) player.open(PRESETS[0].script);
    else return;
    received = player.get().pending;
  }

  /** Waits for the next frame, so that the browser scrolls to the heading first. */
  function restoreFragment(): void {
    requestAnimationFrame(() => signal.aborted || history.replaceState(history.state, "", fragment));
  }

  player.onChange(({ run }) => {
    if (run === null || run === shown) return;
    if (run.script !== received)
      history.replaceState(history.state, "", (fragment = encodeAddress(run.text, run.bug?.mutant)));
    [shown, received] = [run, null];
  });
  addEventListener("hashchange", openAddress, { signal });
  openAddress();
}
