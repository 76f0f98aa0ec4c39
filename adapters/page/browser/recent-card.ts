/** A card above the list of changes that summarises the last few hours. */
import type { Cluster } from "./cluster.ts";
import { fill, h } from "./dom.ts";
import { recentOf } from "./recent.ts";
import { signerOf } from "./views.ts";
import { counted, fullTimeOf, timeOf } from "./words.ts";

const HOUR_MS = 3_600_000;
const PERIODS = [
  [1, "Last hour"],
  [12, "Last 12 hours"],
  [24, "Last 24 hours"],
  [168, "Last 7 days"],
] as const;
const FIRST_HOURS = 24;
const PATHS_SHOWN = 8;
/** Redraw this often even without new changes, because old ones age out of the period. */
const AGAIN_MS = 60_000;

export type RecentCard = { readonly element: HTMLElement; draw(now: number): void };

export function createRecentCard(
  cluster: Cluster,
  open: (path: string) => void,
  chosen: () => void,
): RecentCard {
  const period = h(
    "select",
    { "aria-label": "Period", onchange: chosen },
    ...PERIODS.map(([hours, name]) => h("option", { value: hours, selected: hours === FIRST_HOURS }, name)),
  );
  const total = h("h2", {});
  const list = h("ul", {});
  const more = h("p", { class: "quiet" });
  let drawn = "";
  return {
    element: h(
      "section",
      { class: "card recent", id: "recent", "aria-label": "Recent changes" },
      h("div", { class: "period" }, period, total),
      list,
      more,
    ),
    draw(now) {
      const of = `${cluster.revision} ${period.value} ${Math.floor(now / AGAIN_MS)}`;
      if (drawn === of) return;
      drawn = of;
      const { words, paths } = recentOf(cluster.changes, now - Number(period.value) * HOUR_MS);
      fill(total, words);
      fill(
        list,
        ...paths.slice(0, PATHS_SHOWN).map(({ last, words: counts }) => {
          const signer = signerOf(last) === "" ? "" : ` by ${signerOf(last)}`;
          return h(
            "li",
            {},
            h("button", { type: "button", class: "link", onclick: () => open(last.path) }, last.path),
            h("span", {}, counts),
            h("span", { class: "quiet", title: fullTimeOf(last.at) }, `last at ${timeOf(last.at)}${signer}`),
          );
        }),
      );
      const hidden = paths.length - PATHS_SHOWN;
      fill(more, hidden > 0 ? `and ${counted(hidden, "more path")} in the list below` : "");
    },
  };
}
