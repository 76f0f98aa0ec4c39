/** The panel that plants a bug and searches for it, and the panel that explains a violation. */
import { h, setChildren } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import type { SwitchedBug } from "../planted-bugs.ts";
import { actionButton, setText } from "./elements.ts";
import { isBusy, type Player, type PlayerState, type Run } from "./player.ts";

const NO_BUG_HINT = "The servers run the production kernel. Plant a bug, and see the invariants catch it.";
const SEEDS = 1_000_000_000;

/** An unmet `expect` line also fails once the lines that would satisfy it are gone, so it cannot be reduced. */
function canReduce(state: PlayerState): boolean {
  const failure = state.run?.scene.failure ?? null;
  return !isBusy(state) && failure !== null && failure.code !== "expectation_failed";
}

export function createBugPanel(player: Player, bugs: readonly SwitchedBug[]): HTMLElement {
  const choice = h(
    "select",
    { "aria-label": "Planted bug", onchange: () => player.plant(bugs[choice.selectedIndex - 1] ?? null) },
    h("option", { value: "" }, "No planted bug"),
    ...bugs.map(({ mutant, title }) => h("option", { value: mutant }, title)),
  );
  const hint = h("p", { class: "hint" });
  player.onChange(({ bug }) => {
    // Assigning the value would close the open list in some browsers.
    if (choice.value !== (bug?.mutant ?? "")) choice.value = bug?.mutant ?? "";
    setText(hint, bug === null ? NO_BUG_HINT : `${bug.hint} Or press Search.`);
  });
  const search = (): void => player.search(Math.floor(Math.random() * SEEDS));
  return h(
    "section",
    { class: "panel bugs", "aria-label": "Find a bug" },
    h(
      "div",
      { class: "buttons" },
      choice,
      actionButton(player, "Search", (state) => !isBusy(state), search),
      actionButton(player, "Reduce", canReduce, () => player.reduce()),
    ),
    hint,
  );
}

export function createWhyPanel(player: Player): HTMLElement {
  const lines = h("div", {
    class: "why",
    role: "region",
    tabindex: 0,
    "aria-label": "Events before the violation",
  });
  const panel = h(
    "section",
    { class: "panel", "aria-label": "Why", hidden: true },
    h("strong", {}, "Why"),
    lines,
    h(
      "p",
      {},
      "These events led to the violation: * is a line of the script, + a change on a disk, and ! a loss.",
    ),
  );
  let drawn: Run | null = null;
  player.onChange(({ run }) => {
    if (run === null || run === drawn) return;
    drawn = run;
    panel.hidden = run.scene.why.length === 0;
    setChildren(
      lines,
      ...run.scene.why.map((line) =>
        h("div", { class: /^ *\S+ {2}[*!I]/.test(line) ? "notable" : "" }, line),
      ),
    );
    lines.scrollTop = lines.scrollHeight;
  });
  return panel;
}
