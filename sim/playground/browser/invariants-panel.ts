/** Lists the state of the invariants at the current moment, and the verdict on the whole run. */
import { h, setChildren } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import { type InvariantStatus, invariantsAt } from "../invariant-status.ts";
import { endOf } from "../limits.ts";
import { formatSeconds, setText } from "./elements.ts";
import type { Player, Run } from "./player.ts";

export function createInvariantsPanel(player: Player): HTMLElement {
  const [list, verdict] = [h("ul", { class: "invariants" }), h("p", { class: "verdict" })];
  let drawn = "";
  player.onChange(({ run, time }) => {
    if (run === null) return;
    const invariants = invariantsAt(run.scene, time);
    const states = JSON.stringify(invariants);
    if (states !== drawn) setChildren(list, ...invariants.map(drawInvariant));
    drawn = states;
    setText(verdict, describeVerdict(run, time));
    verdict.classList.toggle("violated", run.scene.failure !== null);
  });
  return h(
    "section",
    { class: "panel", "aria-label": "Invariants" },
    h("strong", {}, "Invariants"),
    list,
    verdict,
  );
}

function drawInvariant({ name, meaning, state, excuses }: InvariantStatus): HTMLElement {
  const reasons = excuses.map((each) =>
    h("span", { class: "excuse" }, `“${each.sentence}” `, h("code", {}, each.name)),
  );
  return h(
    "li",
    {},
    h("span", { class: `state ${state}` }, state),
    h("span", {}, h("b", {}, name), `: ${meaning}`, ...reasons),
  );
}

/** The list describes the moment on display, but the verdict covers the whole run. */
function describeVerdict({ script, scene }: Run, time: number): string {
  const { failure, verdict, steps, end } = scene;
  if (failure === null)
    return `No violation in ${steps} events. After the last line, the simulator heals all faults and checks that the servers converge.`;
  const when = `${time < end ? "Later, at" : "At"} ${formatSeconds(failure.time)}`;
  if (failure.code === "expectation_failed")
    return `${when}, an expect line of your script is not met: ${failure.detail.replace(/^\w+: /, "")}`;
  const phase =
    failure.time < endOf(script) ? "" : ", when the script has ended and the simulator has healed all faults";
  return `${when}${phase}: ${verdict.replaceAll("`", "")}.`;
}
