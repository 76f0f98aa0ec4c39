/** The panel that plants a bug and searches for it, and the panel that explains a violation. */
import { h, setChildren } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import { button } from "../../reports/html/elements.ts";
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

function describeNextStep(state: PlayerState): string {
  const { bug, search } = state;
  if (search !== null)
    return `${search.kind === "search" ? "Searching" : "Reducing"}: run ${search.runs + 1}…`;
  if (bug === null) return NO_BUG_HINT;
  return `${bug.effect} ${canReduce(state) ? "This run shows it: press Reduce, and read Why below." : `${bug.hint} Or press Search.`}`;
}

export function createBugPanel(player: Player, bugs: readonly SwitchedBug[]): HTMLElement {
  const choice = h(
    "select",
    { "aria-label": "Planted bug", onchange: () => player.plant(bugs[choice.selectedIndex - 1] ?? null) },
    h("option", { value: "" }, "No planted bug"),
    ...bugs.map(({ mutant, title }) => h("option", { value: mutant }, title)),
  );
  const hint = h("p", { class: "hint" });
  const cancel = button(() => player.cancel(), "Cancel");
  const reduce = actionButton(player, "Reduce", canReduce, () => player.reduce());
  player.onChange((state) => {
    const { bug } = state;
    cancel.hidden = state.search === null;
    // Assigning the value would close the open list in some browsers.
    if (choice.value !== (bug?.mutant ?? "")) choice.value = bug?.mutant ?? "";
    setText(hint, describeNextStep(state));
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
      reduce,
      cancel,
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
